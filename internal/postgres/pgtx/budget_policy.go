package pgtx

// This file decides which part may take which slot. Callers of its unexported methods hold the Budget's lock.
//
//  1. A part that holds a slot leaves one free for each idle part, up to MaxReserved.
//  2. In a small pool, that would leave a busy part less than half. Until half is in use, it therefore
//     leaves slots only to idle consumers, because routes and publishers have rule 3.
//  3. The routes share one fallback connection in the extension, and the publishers another.
//  4. The program's own queries can take all of the main pool, so the slots of idle consumers and publishers
//     are kept in the extension, and the rest of it is preferred once the main pool is half busy.

// MaxReserved is the largest number of slots that a Budget keeps free for idle parts. That many
// parts can hang before the others have to wait for them.
const MaxReserved = 4

// sourceFor returns the source from which a part that holds some slots may take one now, or nil if it has to wait.
func (b *Budget) sourceFor(kind Kind, held int) *source {
	if kind == Route && held > b.main.size {
		return nil // clients decide a route's concurrency, so it must not use up the extension
	}
	extension := &b.extension.slots
	fallback := &b.extension.fallbacks[kind]
	hasFallback := b.usable(fallback) > 0
	free := b.main.free() + b.usable(extension)
	reserved := b.reservedFrom(held, hasFallback)
	reservedInExtension := min(reserved, b.parts.idle(Consumer)+b.parts.idle(Publisher))
	switch {
	case free <= reserved && hasFallback && b.needsFallback(kind, held):
		return fallback
	case free <= reserved && b.usable(&b.overflow) > 0 && b.mayOverflow(kind, held):
		return &b.overflow
	case free <= reserved:
		return nil
	case b.main.free() == 0, b.usable(extension) > reservedInExtension && b.halfBusy():
		return extension
	case kind == Publisher:
		return b.mainOrFallback(held)
	case kind == Route && b.lacksConnection():
		return nil
	}
	return &b.main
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

// reservedFrom returns the number of slots that a part must leave free.
func (b *Budget) reservedFrom(held int, hasFallback bool) int {
	forConsumers := min(b.parts.idle(Consumer), MaxReserved)
	switch {
	case held == 0 && hasFallback && b.isSmall() && b.isScarce():
		return forConsumers
	case held == 0:
		return 0
	case b.isSmall() && b.main.used+b.extension.slots.used < b.half():
		return forConsumers
	}
	return min(forConsumers+b.parts.idle(Publisher)+b.parts.idle(Route), MaxReserved)
}

// MaxPerPart returns the number of slots that one part can hold while all others are idle.
func (b *Budget) MaxPerPart() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	most := b.slotsBeside(b.parts.total() - 1)
	if b.isSmall() {
		most = max(most, min(b.half(), b.slotsBeside(b.parts.count(Consumer)-1)))
	}
	return max(most, 1)
}

// slotsBeside returns the number of slots that remain beside those of some idle parts.
func (b *Budget) slotsBeside(idle int) int {
	return b.main.size + b.extension.slots.size - min(max(idle, 0), MaxReserved)
}

// half returns half of the pool's size, rounded up.
func (b *Budget) half() int { return (b.main.size + 2) / 2 }

// isSmall reports whether rule 2 applies.
func (b *Budget) isSmall() bool {
	return b.extension.pool != nil && b.slotsBeside(b.parts.total()-1) < b.half()
}

// isScarce reports whether a route or publisher should prefer its fallback connection to a slot that a
// consumer may need. Otherwise it does not, because that connection usually has to be opened first.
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

// halfBusy reports whether the rest of the main pool should be left to the program's own queries.
func (b *Budget) halfBusy() bool {
	stat := b.main.pool.Stat()
	return 2*max(b.main.used, int(stat.AcquiredConns()+stat.ConstructingConns())) >= int(stat.MaxConns())
}
