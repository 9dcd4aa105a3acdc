package dispatch

// A call to a target with Target.Concurrency ends at these limits, because the call keeps its events
// in memory while the target hangs.
const maxLaneEvents, maxLaneBytes = 256, 256 << 10

// callPlan divides the events of one batch into calls of the publisher. A lane is the events of one
// topic and key. To keep its order, only a prefix of each lane is published, and all in one call.
//
// The target of an event decides which call that is:
//
//   - A target with Target.Concurrency gets one call per lane. These calls are queued without a
//     permit, because the target may allow only some of them at a time.
//   - The targets with Target.Shared share one call. Their probes share another, so that a paused
//     target does not delay the healthy ones.
//   - Any other target gets one call for all of its lanes.
type callPlan struct {
	targets  *targets
	schedule retrySchedule

	permitted []*call            // calls that have the permits of their targets
	queued    map[string][]*call // by target name: calls that still need a permit

	byTarget     map[string]*call // by target name; nil if the target takes no further event
	shared       *call
	sharedProbes *call
}

// planCalls assigns the pending entries to calls. An entry that gets no call becomes deferred, or
// failed if it belongs in failed_messages without an attempt.
func planCalls(entries []*entry, t *targets, schedule retrySchedule) *callPlan {
	p := &callPlan{targets: t, schedule: schedule, queued: map[string][]*call{}, byTarget: map[string]*call{}}
	p.shared = p.newPermitted()
	p.sharedProbes = p.newPermitted()
	byLane := make(map[int64]*call, len(entries)) // nil if the rest of the lane must wait
	for _, e := range entries {
		if e.state != pending {
			continue
		}
		e.state = deferred
		c, laneSeen := byLane[e.lane]
		switch {
		case e.blocked && !laneSeen && t.mayMoveToFailed(e.target.Name):
			e.waitBehindRetry()
			continue
		case e.blocked:
			c = nil
		case !laneSeen:
			c = p.callForLane(e)
		case !p.canJoin(c, e):
			c = nil
		}
		byLane[e.lane] = c
		if c != nil {
			c.entries = append(c.entries, e)
		}
	}
	return p
}

// callForLane returns the call for the lane that begins with e, or nil if the lane must wait.
func (p *callPlan) callForLane(e *entry) *call {
	if e.target.Concurrency > 0 || e.alone {
		e.keepsPlace = p.targets.local != nil
		c := &call{}
		p.queued[e.target.Name] = append(p.queued[e.target.Name], c)
		return c
	}
	c, err := p.callForTarget(e)
	if err != nil {
		e.fail(err, p.schedule)
	}
	return c
}

// canJoin reports whether e may follow the earlier events of its lane in c, which may be nil.
func (p *callPlan) canJoin(c *call, e *entry) bool {
	if c == nil {
		return false
	}
	takesOneEvent := c.probe || c.entries[0].alone
	if takesOneEvent || e.alone {
		return false
	}
	sameTarget := c.entries[0].target == e.target
	if e.target.Concurrency > 0 {
		return sameTarget && len(c.entries) < maxLaneEvents && c.size() < maxLaneBytes
	}
	if sameTarget || c != p.shared {
		return sameTarget
	}
	own, _ := p.callForTarget(e) // e cannot fail here, or it would overtake its lane
	return own == c
}

// callForTarget returns the batch's call for the target of e, and gets the target's permit for it. It
// returns nil if the target takes no event now, with an error if e is to fail without a call.
func (p *callPlan) callForTarget(e *entry) (*call, error) {
	name := e.target.Name
	if c, known := p.byTarget[name]; known {
		return c, nil
	}
	permit, err := p.targets.acquire(e.target)
	if err != nil {
		return nil, err
	}
	p.byTarget[name] = nil
	var c *call
	switch {
	case permit == nil:
		return nil, nil
	case !e.target.Shared:
		c = p.newPermitted()
	case permit.probe:
		c = p.sharedProbes
	default:
		c = p.shared
	}
	c.permits[name] = permit
	c.probe = permit.probe
	if !permit.probe { // a probe takes only this event
		p.byTarget[name] = c
	}
	return c, nil
}

func (p *callPlan) newPermitted() *call {
	c := &call{permits: map[string]*permit{}}
	p.permitted = append(p.permitted, c)
	return c
}
