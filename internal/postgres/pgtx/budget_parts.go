package pgtx

// Kind is the kind of a [Part].
type Kind int

const (
	// Consumer is a part that handles messages.
	Consumer Kind = iota
	// Publisher is a part that sends events. It runs no handlers, so it never waits for the program's queries.
	Publisher
	// Route is a part for which handlers of other parts may be waiting, directly or over HTTP.
	Route

	kinds
)

// Part identifies a user of a [Budget].
type Part struct {
	Name string
	Kind Kind
}

// maxKnownRoutes bounds a census, because a program can compute the names of its operations.
const maxKnownRoutes = 1000

// census counts the parts of a Budget, whose lock guards it.
type census struct {
	expected [kinds]int
	holding  [kinds]int // the parts that hold a slot
	routes   map[string]bool
}

// add records a route, because only its Keys know it. Other parts are counted by their app.
func (c *census) add(part Part) {
	if part.Kind != Route || len(c.routes) >= maxKnownRoutes {
		return
	}
	if c.routes == nil {
		c.routes = map[string]bool{}
	}
	c.routes[part.Name] = true
}

// announced reports whether an app has announced any part.
func (c *census) announced() bool { return c.expected != [kinds]int{} }

// count returns the number of expected parts of a kind.
func (c *census) count(kind Kind) int {
	if kind == Route && c.expected[Route] > 0 {
		return max(c.expected[Route], len(c.routes))
	}
	return c.expected[kind]
}

func (c *census) total() int { return c.count(Consumer) + c.count(Publisher) + c.count(Route) }

// idle returns the number of expected parts of a kind that hold no slot.
func (c *census) idle(kind Kind) int { return max(c.count(kind)-c.holding[kind], 0) }

// Expect announces n more parts of a kind, for which the others must leave slots free. A negative n withdraws
// them. While any route is expected, so is every route that has had a slot or was passed to [Budget.AddRoute].
func (b *Budget) Expect(kind Kind, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.parts.expected[kind] += n
	b.grant()
}

// AddRoute makes a route known before its first request.
func (b *Budget) AddRoute(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.parts.add(Part{Name: name, Kind: Route})
}
