package pgtx

// Waiting returns the number of callers that wait for a slot.
func (b *Budget) Waiting() int { return int(b.waiting.Load()) }
