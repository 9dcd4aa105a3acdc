package dispatch

import (
	"slices"
	"sync/atomic"
	"time"
)

// This file handles a backlog for one slow or unavailable target, such as a full queue or a stuck partition. Its events
// stay at the start of the outbox table. If each batch read the table from its start, it would get only those, and the
// events of healthy targets would wait behind them. So the reader moves on, and remembers here what it has passed.

// heldIndex remembers the events of one shard that a batch has read but could not finish, because
// their target is paused or busy, or because a call for them is still running. These "held" events
// stay in the outbox table unchanged. The index stores only their sequence values, grouped by lane.
// A lane is the events of one topic and key, which must be published in order.
//
// A batch uses the index in this order:
//
//  1. requeue lets the lanes whose call has ended wait again.
//  2. choose selects the oldest events of the lanes whose target can take a call now. If the batch
//     then does not get its shard, restore undoes that.
//  3. The batch reads these rows again, checks them with matches, and tries to publish them. It
//     holds each new event for which blocks is true.
//  4. update removes the events that have left the table, and add records newly held events.
//
// shardReader limits the size of the index with maxHeldLanes.
//
// The index is only a cache. It may be discarded at any time, and other dispatchers may publish its
// events. The zero value is empty. It is not safe for concurrent use.
type heldIndex struct {
	events map[int64][]heldEvent // by lane, oldest first

	// Between batches, each lane of events is in exactly one of these two maps.
	waiting  map[string][]waitingLane // by target name: the lanes that wait for it, served round-robin
	inFlight map[int64]string         // by lane: the target that a running call sends its first event to
}

type waitingLane struct {
	lane  int64
	place place
}

type heldEvent struct {
	seq     int64        // outbox.seq
	size    int          // in bytes
	removed *atomic.Bool // see entry.removed
}

// selection is the part of a heldIndex that one batch reads again: a prefix of each chosen lane.
type selection struct {
	seqs  []int64 // in order within each lane
	bytes int
	lanes map[int64]selectedLane
}

type selectedLane struct {
	target string
	events int // the length of the prefix
	place  place
}

// capacityFunc returns how many lanes a target can take now, and how many events of each lane.
type capacityFunc func(target string) (lanes, eventsPerLane int)

// laneCount returns the number of lanes with held events.
func (h *heldIndex) laneCount() int { return len(h.events) }

// waitsFor reports whether any lane is waiting for the target.
func (h *heldIndex) waitsFor(target string) bool { return len(h.waiting[target]) > 0 }

// firstPlace returns the place of the lane that has waited longest.
func (h *heldIndex) firstPlace() (first place) {
	for _, queue := range h.waiting {
		if !first.isTaken() || queue[0].place.isBefore(first) {
			first = queue[0].place
		}
	}
	return first
}

// requeue lets the lanes whose call has ended wait for their target again. It forgets the events that the
// call has removed, or they would take a turn, and a batch would run only to find them gone.
func (h *heldIndex) requeue(stillInFlight func(lane int64) bool) {
	for lane, target := range h.inFlight {
		if stillInFlight(lane) {
			continue
		}
		delete(h.inFlight, lane)
		kept := slices.IndexFunc(h.events[lane], func(e heldEvent) bool { return e.removed == nil || !e.removed.Load() })
		if kept < 0 {
			delete(h.events, lane)
			continue
		}
		h.events[lane] = h.events[lane][kept:]
		h.wait(lane, target, hadTurn)
	}
}

// choose selects up to limit events, and about batchBytes, that their targets can take. It takes
// their lanes out of waiting, so the caller must pass the result to restore or update.
func (h *heldIndex) choose(capacity capacityFunc, limit int) selection {
	s := selection{lanes: map[int64]selectedLane{}}
	for target, queue := range h.waiting { // in random order, which is fair
		if !s.hasRoom(limit) {
			break
		}
		lanes, eventsPerLane := capacity(target)
		for lanes > 0 && len(queue) > 0 && s.hasRoom(limit) {
			events := h.events[queue[0].lane]
			s.addLane(queue[0], target, events[:min(len(events), eventsPerLane)], limit)
			queue = queue[1:]
			lanes--
		}
		h.waiting[target] = queue
		if len(queue) == 0 {
			delete(h.waiting, target)
		}
	}
	return s
}

// restore undoes choose, for lanes that have not had their turn.
func (h *heldIndex) restore(s selection) {
	byTarget := map[string][]waitingLane{}
	for lane, selected := range s.lanes {
		byTarget[selected.target] = append(byTarget[selected.target], waitingLane{lane, selected.place})
	}
	for target, first := range byTarget {
		slices.SortFunc(first, func(a, b waitingLane) int { return a.place.since.Compare(b.place.since) })
		h.waiting[target] = append(first, h.waiting[target]...)
	}
}

// blocks reports whether a new event of lane would overtake a held event that is not in s.
func (h *heldIndex) blocks(lane int64, s selection) bool {
	return len(h.events[lane]) > s.lanes[lane].events
}

// update records what a committed batch did with the events of s. reread holds those that still
// existed when the batch began. Another dispatcher has published the events of s that it lacks.
// s.matches(reread) must be true.
func (h *heldIndex) update(s selection, reread []*entry) {
	unfinished := map[int64][]*entry{}
	for _, e := range reread {
		if !e.settled() {
			unfinished[e.lane] = append(unfinished[e.lane], e)
		}
	}
	unserved := selection{lanes: map[int64]selectedLane{}}
	for lane, selected := range s.lanes {
		kept := unfinished[lane]
		if len(kept) == selected.events && kept[0].missedItsTurn() {
			unserved.lanes[lane] = selected
		} else {
			h.replacePrefix(lane, selected, kept)
		}
	}
	h.restore(unserved)
}

// replacePrefix replaces the selected events of a lane with those of them that are still in the
// table, and puts the lane back into waiting or inFlight.
func (h *heldIndex) replacePrefix(lane int64, selected selectedLane, kept []*entry) {
	// The prefix shrinks from the front, and kept overwrites what remains of it. The events that
	// were not selected therefore need no copy.
	removed := selected.events - len(kept)
	events := h.events[lane][removed:]
	if len(events) == 0 {
		delete(h.events, lane)
		return
	}
	for i, e := range kept {
		events[i] = heldEvent{e.seq, e.size(), e.removed}
	}
	h.events[lane] = events
	if len(kept) == 0 {
		h.wait(lane, selected.target, hadTurn)
		return
	}
	h.track(lane, kept[0], hadTurn)
}

// add appends an event to its lane. Events must be added in the order of their lane.
func (h *heldIndex) add(e *entry) {
	if h.events == nil {
		h.events = map[int64][]heldEvent{}
		h.waiting = map[string][]waitingLane{}
		h.inFlight = map[int64]string{}
	}
	if len(h.events[e.lane]) == 0 {
		h.track(e.lane, e, e.seq)
	}
	h.events[e.lane] = append(h.events[e.lane], heldEvent{e.seq, e.size(), e.removed})
}

// track puts a lane into inFlight or waiting, according to its first event. seq is that of its place.
func (h *heldIndex) track(lane int64, first *entry, seq int64) {
	if first.state == inFlight {
		h.inFlight[lane] = first.target.Name
		return
	}
	h.wait(lane, first.target.Name, seq)
}

func (h *heldIndex) wait(lane int64, target string, seq int64) {
	h.waiting[target] = append(h.waiting[target], waitingLane{lane, place{since: time.Now(), seq: seq}})
}

// lanesByTarget returns the number of selected lanes of each target.
func (s *selection) lanesByTarget() map[string]int {
	counts := map[string]int{}
	for _, lane := range s.lanes {
		counts[lane.target]++
	}
	return counts
}

func (s *selection) hasRoom(limit int) bool { return len(s.seqs) < limit && s.bytes < batchBytes }

// addLane selects as many of the lane's events as fit.
func (s *selection) addLane(w waitingLane, target string, events []heldEvent, limit int) {
	added := 0
	for added < len(events) && s.hasRoom(limit) {
		s.seqs = append(s.seqs, events[added].seq)
		s.bytes += events[added].size
		added++
	}
	s.lanes[w.lane] = selectedLane{target: target, events: added, place: w.place}
}

// matches reports whether the rows that were read for s still belong to its lanes. They do not if an
// operator has edited or renumbered them.
func (s *selection) matches(reread []*entry) bool {
	counts := map[int64]int{}
	for _, e := range reread {
		counts[e.lane]++
		if counts[e.lane] > s.lanes[e.lane].events {
			return false
		}
	}
	return true
}
