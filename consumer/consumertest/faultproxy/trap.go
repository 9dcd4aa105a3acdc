package faultproxy

import "bytes"

// Direction is one direction of a connection.
type Direction uint8

// The two directions.
const (
	Request Direction = iota // from the client to the server
	Reply                    // from the server to the client
)

// Trap injects a fault once, when a given byte sequence passes through the proxy.
type Trap struct {
	direction Direction
	needle    []byte
	truncates bool
	keep      int  // bytes of needle to forward when truncating
	stalls    bool // instead of cutting
	sprung    chan struct{}
}

// Sprung returns a channel that is closed when the trap has triggered.
func (s *Trap) Sprung() <-chan struct{} { return s.sprung }

// CutBefore resets the first connection that sends needle in direction d. The chunk that completes
// needle is not forwarded, so the receiver never sees all of it. Bytes forwarded before the call are not
// matched, and neither is encrypted traffic.
//
// For example, PostgreSQL's response to a commit contains "COMMIT\x00". An app's heartbeats and cleaner
// commit too, so check that the fault has met the intended transaction.
func (p *Proxy) CutBefore(d Direction, needle string) *Trap {
	return p.addTrap(&Trap{direction: d, needle: []byte(needle)})
}

// Truncate is like [Proxy.CutBefore], but forwards everything through the first n bytes of needle and
// then closes the connection. If needle spans chunks, the earlier ones have been forwarded in full.
func (p *Proxy) Truncate(d Direction, needle string, n int) *Trap {
	return p.addTrap(&Trap{direction: d, needle: []byte(needle), truncates: true, keep: min(max(n, 0), len(needle))})
}

// StallBefore is like [Proxy.CutBefore], but stalls all connections with needle still in transit. Call
// [Proxy.Resume] to deliver it, or [Proxy.Cut] first to lose it.
func (p *Proxy) StallBefore(d Direction, needle string) *Trap {
	return p.addTrap(&Trap{direction: d, needle: []byte(needle), stalls: true})
}

func (p *Proxy) addTrap(s *Trap) *Trap {
	s.sprung = make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.traps = append(p.traps, s)
	return s
}

// matchTrap removes and returns the trap that chunk triggers, if any, and the number of bytes to forward.
func (p *Proxy) matchTrap(d Direction, chunk []byte, matchers map[*Trap]*matcher) (*Trap, int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, s := range p.traps {
		if s.direction != d {
			continue
		}
		m := matchers[s]
		if m == nil {
			m = &matcher{needle: s.needle}
			matchers[s] = m
		}
		if at, found := m.find(chunk); found {
			p.traps = append(p.traps[:i:i], p.traps[i+1:]...)
			if s.stalls {
				p.stall()
			}
			close(s.sprung)
			return s, min(max(at+s.keep, 0), len(chunk))
		}
	}
	return nil, len(chunk)
}

// matcher searches a stream for needle, across chunk boundaries.
type matcher struct {
	needle []byte
	tail   []byte // the last len(needle)-1 bytes seen
}

// find returns the offset of needle in chunk. It is negative if needle began in an earlier chunk.
func (m *matcher) find(chunk []byte) (at int, found bool) {
	seen := append(m.tail, chunk...)
	if i := bytes.Index(seen, m.needle); i >= 0 {
		return i - len(m.tail), true
	}
	m.tail = bytes.Clone(seen[max(0, len(seen)-len(m.needle)+1):])
	return 0, false
}
