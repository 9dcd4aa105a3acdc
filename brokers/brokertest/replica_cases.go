package brokertest

func (s *service[Tx]) testOrder(origin keyOrigin, declared KeyOrder) {
	s.origin = origin
	switch {
	case declared == KeysRefused || s.Features.UnorderedOnly:
		s.testRefusal()
	case declared == KeysUnused:
		s.testUnusedKeys()
	default:
		s.testDeployment()
	}
}

// testDeployment lets a second replica start while the first one holds the earlier messages of every key.
func (s *service[Tx]) testDeployment() {
	if s.origin != fromHeader { // only a program's function promises keys before the first one arrives
		first := s.start(working)
		s.send(1, noKeys)
		s.awaitAll()
		s.stop(first)
	}
	old := s.start(stuck)
	s.send(entities, s.origin)
	s.until("the first replica must get a message", old.hasTried)
	next := s.start(working)
	s.until("the second replica must run or stand by", next.isRunning)
	s.send(entities, s.origin)
	old.become(working)
	if s.Features.ReordersReturns {
		s.awaitAll()
	}
	s.stop(old)
	s.send(entities, s.origin)
	s.awaitAllInOrder()
}

// testRefusal starts more replicas than a delivery limit allows, because each may receive the same messages.
func (s *service[Tx]) testRefusal() {
	var refusing []*replica
	for range max(2, s.Features.DeliveryLimit+1) {
		r := s.start(working)
		s.send(entities, s.origin)
		s.until("an ordered runner must refuse keys, and name Unordered as a remedy", func() bool {
			if r.isRunning() { // the others may hold all earlier messages
				s.send(1, s.origin)
			}
			return r.refuses()
		})
		refusing = append(refusing, r)
	}
	for _, r := range refusing {
		s.stop(r)
	}
	if n := s.handled(); n > 0 {
		s.t.Fatalf("a source must refuse keys before it runs one, but %d messages have run", n)
	}
	s.unordered = true
	s.start(working)
	s.awaitAll()
}

func (s *service[Tx]) testUnusedKeys() {
	s.start(working)
	s.send(entities, s.origin)
	s.awaitAll()
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, e := range s.effects {
		if e.key == "" || e.key == e.entity {
			s.t.Fatalf("with KeysUnused, the source must give each message its own key, but message %d has %q", number, e.key)
		}
	}
}

// maxUnshared is more messages than one replica holds.
const maxUnshared = 900

func (s *service[Tx]) testSharing() {
	s.unordered = s.Features.UnorderedOnly
	first := s.start(working)
	s.send(1, noKeys)
	s.awaitAll()
	second := s.start(working)
	s.until("the second replica must run or stand by", second.isRunning)
	if s.Features.OneReceiver {
		s.send(entities, noKeys)
		s.awaitAll()
		if second.hasTried() {
			s.t.Fatal("with OneReceiver, the second replica must stand by")
		}
		s.stop(first)
		s.send(1, noKeys)
		s.awaitAll()
		return
	}
	// A broker may prefer one replica for as long as that has room.
	first.become(stuck)
	before := first.attempts.Load()
	s.until("replicas must share the messages without keys", func() bool {
		if waiting := s.sent - s.handled(); waiting < maxUnshared {
			s.send(entities/4, noKeys)
		}
		return first.attempts.Load() > before && second.hasTried()
	})
	first.become(working)
	s.awaitAll()
}

// startSickReceiver returns a replica that has messages but cannot handle them, and its standby. ok is false unless
// the replicas take turns.
func (s *service[Tx]) startSickReceiver(standby condition) (receiver, other *replica, ok bool) {
	if s.Features.Turns == NoTurns {
		s.t.Log("nothing to test: the replicas take no turns")
		return nil, nil, false
	}
	s.origin = fromSource
	receiver = s.start(sick)
	s.send(2*entities, s.origin)
	s.until("the first replica must get a message", receiver.hasTried)
	other = s.start(standby)
	s.until("the second replica must stand by", other.isRunning)
	s.until("a replica that cannot work must report that", func() bool { return !receiver.isRunning() })
	return receiver, other, true
}

func (s *service[Tx]) testSickReceiver() {
	receiver, _, ok := s.startSickReceiver(working)
	if !ok {
		return
	}
	if s.Features.Turns == KeepsTurn {
		s.stop(receiver)
	}
	s.send(entities, s.origin)
	s.awaitAllInOrder()
}

// testTotalOutage stops the last replica that has tried, as an autoscaler would. The other must take the messages back.
func (s *service[Tx]) testTotalOutage() {
	receiver, standby, ok := s.startSickReceiver(sick)
	if !ok {
		return
	}
	leaving, staying := receiver, standby
	if s.Features.Turns == HandsOver {
		s.until("the standby must get its turn", standby.hasTried)
		leaving, staying = standby, receiver
	}
	s.stop(leaving)
	s.send(entities, s.origin)
	s.until("the remaining replica must receive again", func() bool { return staying.isConnected() })
	staying.become(working)
	s.awaitAllInOrder()
}

func (s *service[Tx]) testRestarts() {
	limit := s.Features.DeliveryLimit
	if limit == 0 {
		s.t.Log("nothing to test: the subscription has no delivery limit")
		return
	}
	s.origin = fromSource
	s.unordered = s.Features.SourceKeys == KeysRefused || s.Features.UnorderedOnly
	s.send(entities, s.origin)
	for range limit + 2 {
		r := s.start(stuck)
		s.until("a replica must hold all messages, or have stored them", func() bool {
			held := r.held()
			return r.hasTried() && r.isRunning() && (held == entities || held == 0)
		})
		s.stop(r)
	}
	s.start(working)
	s.awaitAll()
}
