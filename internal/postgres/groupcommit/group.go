package groupcommit

import "time"

// entry is an item whose caller waits for its commit.
type entry[T any] struct {
	item     T
	size     int
	deadline time.Time

	// Only the Committer uses these. A send never blocks, because an entry is in one group at a time.
	lead   chan *group[T] // a group that the caller must write
	result chan error

	// Only the schedule changes these.
	cause    error // of the last failure
	standing standing
}

// standing says how likely an item is to fail a group.
type standing int

const (
	// trusted items share groups.
	trusted standing = iota
	// A suspect may have caused a failure. It is retried at once, and alone.
	suspect
	// A failing item has failed as a suspect too. Such items take turns, so that they leave the writers to others.
	failing
)

// group is one attempt to commit some entries.
type group[T any] struct {
	entries []*entry[T] // sorted by deadline
	began   time.Time
}

func (g *group[T]) leader() *entry[T] { return g.entries[len(g.entries)-1] }

func (g *group[T]) dropLeader() { g.entries = g.entries[:len(g.entries)-1] }

func (g *group[T]) items() []T {
	items := make([]T, len(g.entries))
	for i, e := range g.entries {
		items[i] = e.item
	}
	return items
}
