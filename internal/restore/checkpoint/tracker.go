package checkpoint

import "time"

// Tracker follows one partition from [Keeper.Start] until Close. It is safe for concurrent use.
// Restart and Close do nothing on a nil Tracker.
type Tracker struct {
	keeper    *Keeper
	partition Partition
	start     int64 // see Offset

	inherited        int64 // the first offset that no earlier owner can have run
	inheritedIsKnown bool
	untried          int64 // the first offset that needs no crash marker, or OpenEnd

	replaced bool   // the result of Store.Replaced, if the group had no offset
	unread   bool   // the group has never read the partition
	series   series // zero until the first Restart or Save, unless Start continued one
	stored   Record // the series and offset that the database is known to have
	last     int64  // the offset of the latest Save or Restart
}

// Offset returns where reading begins: the committed offset, or a lower one after a rewind. It is
// negative if the group has no offset; the source then chooses one and passes it to Restart.
func (t *Tracker) Offset() int64 { return t.start }

// Replaced reports whether a group without an offset has read the topic under another ID. A nil Tracker reports false.
func (t *Tracker) Replaced() bool { return t != nil && t.replaced }

// Remembered returns the checkpoint at which a group that has lost its offset continues. If retention has passed it, the
// source reports the loss as for a committed offset. end is the end of the log. It returns false for a nil Tracker,
// without a checkpoint, and without a topic ID, because the checkpoint could then belong to a topic that was deleted.
func (t *Tracker) Remembered(end int64) (offset int64, ok bool) {
	if t == nil {
		return 0, false
	}
	t.keeper.mu.Lock()
	defer t.keeper.mu.Unlock()
	ok = t.unread && t.stored.hasCheckpoint() && t.partition.TopicID != "" && t.stored.Offset <= end
	return t.stored.Offset, ok
}

// Restart begins a new series, because the source itself has decided to read from offset.
func (t *Tracker) Restart(offset int64) {
	if t == nil {
		return
	}
	t.keeper.mu.Lock()
	defer t.keeper.mu.Unlock()
	t.beginSeries(offset)
}

// Close is called after the last Save, when the partition is no longer assigned.
func (t *Tracker) Close() {
	if t == nil {
		return
	}
	t.keeper.mu.Lock()
	defer t.keeper.mu.Unlock()
	delete(t.keeper.trackers, t)
}

func (t *Tracker) beginSeries(offset int64) {
	id := max(time.Now().UnixMicro(), t.stored.Series+1, t.series.id+1)
	t.series = series{id: id, first: offset, initial: t.unread && !t.stored.hasCheckpoint()}
	t.last = offset
}

// returnToCheckpoint makes t continue the series s at the stored checkpoint, instead of the committed offset.
func (t *Tracker) returnToCheckpoint(s series) {
	t.start = t.stored.Offset
	t.last = t.stored.Offset
	t.series = s
	t.series.first = min(s.first, t.stored.Offset)
}

func (t *Tracker) seriesIsStored() bool { return t.series.hasBegun() && t.series.id == t.stored.Series }

// prepare returns the mark for offset, and the update that makes offset a checkpoint if it is needed.
func (t *Tracker) prepare(offset int64) (m mark, u Update, needed bool) {
	t.keeper.mu.Lock()
	defer t.keeper.mu.Unlock()
	if !t.series.hasBegun() || offset < t.last { // a client may go back by itself after a broker has lost messages
		t.beginSeries(offset)
	}
	t.last = offset
	m = mark{offset: offset, series: t.series, owner: ownerOf(t.keeper.guard.Subscriber, t.partition)}
	u = Update{Partition: t.partition, Replaces: t.stored.Series, Series: t.series.id, Offset: offset}
	u.SawConfirmation = t.stored.Rewind.State.isConfirmed()
	if !t.seriesIsStored() {
		return m, u, true
	}
	u.Previous = t.stored.Offset
	endsReplay := t.stored.Rewind.State.isStarted() && offset >= t.stored.Rewind.end
	return m, u, offset > t.stored.Offset || endsReplay
}

// gap returns the offsets between the checkpoint and a series that is about to replace it. Without a
// checkpoint there is a gap only after a restore, and it begins with the log.
func (t *Tracker) gap() (first, end int64) {
	t.keeper.mu.Lock()
	defer t.keeper.mu.Unlock()
	mayHaveGap := t.stored.hasCheckpoint() || t.stored.Rewind.hasOpenEnd()
	if t.seriesIsStored() || !mayHaveGap {
		return 0, 0
	}
	return t.stored.Offset, t.series.first
}

// applied records that the database has accepted u.
func (t *Tracker) applied(u Update) {
	t.keeper.mu.Lock()
	defer t.keeper.mu.Unlock()
	t.stored = Record{Series: u.Series, Offset: u.Offset}
}
