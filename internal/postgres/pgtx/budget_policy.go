package pgtx

// This file decides which part may take which slot. Callers of its unexported methods hold the Budget's lock.
//
// A slot is the right to hold one connection while user code runs. A part is busy if it holds a slot, and
// otherwise idle. The examples have one consumer, one publisher and one route, and the consumer's handlers hang.
//
//  1. A busy part leaves one slot free for each idle part, up to MaxReserved.
//
//     A pool of ten has nine slots. The consumer takes seven, and leaves two.
//
//  2. The routes share one fallback connection in the extension, and the publishers another. A route or
//     publisher that gets no slot continues on that connection.
//
//  3. A pool is small if rule 1 would leave a busy part less than half of it. Until half is in use, a part then
//     leaves slots only to idle consumers, because the other parts have rule 2.
//
//     A pool of four has three slots, of which rule 1 would give the consumer one. It takes two. The publisher
//     takes the third, and the route its fallback connection.
//
//  4. The program's own queries can take all of the main pool, but nothing of the extension. The slots for idle
//     consumers and publishers are therefore kept in the extension. Its other slots are used once the main pool
//     is half busy, which leaves the other half to those queries for as long as possible.
//
//     A pool of ten is extended by six slots. The consumer takes five of the pool, five of the extension, and
//     three more of the pool. That leaves one in the extension for the publisher, and one in the pool for the route.
//
//  5. If the server's limit has cut the extension short, a backlog would keep the main pool full. While the program's own
//     queries use that pool, busy consumers therefore take only half of it; see Budget.LeaveHalf.

// MaxReserved is the largest number of slots that a Budget keeps free for idle parts. That many
// parts can hang before the others have to wait for them.
const MaxReserved = 4

// sourceFor returns the source from which a part that holds some slots may take one now, or nil if it has to wait.
func (b *Budget) sourceFor(kind Kind, held int) *source {
	if kind == Route && held > b.main.size {
		return nil // clients decide a route's concurrency, so it must not use up the extension
	}
	hasFallback := b.usable(&b.extension.fallbacks[kind]) > 0
	free := b.main.free() + b.usable(&b.extension.slots)
	reserved := b.reservedFrom(held, hasFallback)
	switch {
	case free <= reserved:
		return b.lastResort(kind, held, hasFallback)
	case b.prefersExtension(reserved):
		return &b.extension.slots
	case kind == Publisher:
		return b.mainOrFallback(held)
	case kind == Consumer && held > 0 && b.crowdsOutQueries():
		return b.lastResort(kind, held, hasFallback)
	case kind == Route && b.lacksConnection():
		return nil
	}
	return &b.main
}

// lastResort returns the source for a part that may take none of the free slots, or nil (rule 2).
func (b *Budget) lastResort(kind Kind, held int, hasFallback bool) *source {
	switch {
	case hasFallback && b.needsFallback(kind, held):
		return &b.extension.fallbacks[kind]
	case b.usable(&b.overflow) > 0 && b.mayOverflow(kind, held):
		return &b.overflow
	}
	return nil
}

// prefersExtension reports whether the next slot comes from the extension, if some must stay free (rule 4).
func (b *Budget) prefersExtension(reserved int) bool {
	if b.main.free() == 0 {
		return true
	}
	reservedInExtension := min(reserved, b.parts.idle(Consumer)+b.parts.idle(Publisher))
	return b.usable(&b.extension.slots) > reservedInExtension && b.halfBusy()
}

// needsFallback reports whether a part that gets no other slot would otherwise make no progress.
func (b *Budget) needsFallback(kind Kind, held int) bool {
	return held == 0 || (kind == Publisher && isFull(b.main.pool)) // its slots may be waiting in that pool
}

// mainOrFallback keeps a publisher from waiting in the main pool while the program's own queries fill it.
// A handler has to wait there, because it might wait for that pool while it held the fallback connection.
func (b *Budget) mainOrFallback(held int) *source {
	fallback := &b.extension.fallbacks[Publisher]
	switch {
	case !isFull(b.main.pool):
		return &b.main
	case b.usable(fallback) > 0:
		return fallback
	case held > 0 && fallback.used > 0:
		return nil // its batches take turns on the fallback connection
	}
	return &b.main
}

// reservedFrom returns the number of slots that a part must leave free (rules 1 and 3).
func (b *Budget) reservedFrom(held int, hasFallback bool) int {
	forConsumers := min(b.parts.idle(Consumer), MaxReserved)
	forAll := min(forConsumers+b.parts.idle(Publisher)+b.parts.idle(Route), MaxReserved)
	isIdle := held == 0
	inUse := b.main.used + b.extension.slots.used
	switch {
	case isIdle && hasFallback && b.isSmall() && b.isScarce():
		return forConsumers // it can use its fallback connection, and they have none
	case isIdle:
		return 0 // the free slots were kept for parts like this one
	case b.isSmall() && inUse < b.half():
		return forConsumers
	}
	return forAll
}

// MaxPerPart returns the number of slots that one part can hold while all others are idle.
func (b *Budget) MaxPerPart() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	most := b.slotsBeside(b.parts.total() - 1)
	if b.isSmall() {
		besideConsumers := b.slotsBeside(b.parts.count(Consumer) - 1)
		most = max(most, min(b.half(), besideConsumers))
	}
	return max(most, 1)
}

// slotsBeside returns the number of slots that remain beside those of some idle parts.
func (b *Budget) slotsBeside(idle int) int {
	return b.main.size + b.extension.slots.size - min(max(idle, 0), MaxReserved)
}

// half returns half of the pool's size, rounded up.
func (b *Budget) half() int {
	connections := b.main.size + 1 // one is not a slot
	return (connections + 1) / 2
}

// isSmall reports whether rule 3 applies. It needs the fallback connections of an extension.
func (b *Budget) isSmall() bool {
	return b.extension.pool != nil && b.slotsBeside(b.parts.total()-1) < b.half()
}

// isScarce reports whether a route or publisher should prefer its fallback connection to a slot that a
// consumer may need: some part holds several slots, or at most one is left. Otherwise the slot is better, because
// the fallback connection usually has to be opened first.
func (b *Budget) isScarce() bool {
	for _, s := range b.shares {
		if s.held > 1 {
			return true
		}
	}
	return b.main.free() <= 1
}

// usable returns the free slots of a source outside the main pool, unless the server has just rejected a connection.
func (b *Budget) usable(s *source) int {
	if s.free() == 0 || b.wasRejected() {
		return 0
	}
	return s.free()
}

// LeaveHalf makes busy consumers leave half of the main pool to the program's own queries, while there are any.
func (b *Budget) LeaveHalf() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.leavesHalf = true
}

// crowdsOutQueries reports whether rule 5 denies a busy consumer another slot of the main pool.
func (b *Budget) crowdsOutQueries() bool {
	return b.leavesHalf && b.main.usedBy[Consumer] >= b.half() && int(b.main.pool.Stat().AcquiredConns()) > b.main.used
}

// halfBusy reports whether the rest of the main pool should be left to the program's own queries.
func (b *Budget) halfBusy() bool {
	stat := b.main.pool.Stat()
	return 2*max(b.main.used, int(stat.AcquiredConns()+stat.ConstructingConns())) >= int(stat.MaxConns())
}
