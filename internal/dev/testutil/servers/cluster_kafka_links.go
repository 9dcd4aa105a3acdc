package servers

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"sync"
)

// requestHeaderBytes is the part of a Kafka request that precedes the text of its client ID.
const requestHeaderBytes = 14

// replicaLinks carries the replication between the nodes of a KafkaCluster, so that a test can cut the
// link between two of them. Each node advertises a proxy to the others. The zero value is ready for use.
type replicaLinks struct {
	running sync.WaitGroup

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[net.Conn]link
	cut       map[link]bool
	closed    bool
}

// link is the direction from a follower to the leader that it fetches from.
type link struct{ follower, leader int }

// listen starts the proxy of the node that listens at target, and returns its address.
func (l *replicaLinks) listen(node int, target string) (string, error) {
	listener, err := net.Listen("tcp", loopback(0))
	if err != nil {
		return "", err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listeners = append(l.listeners, listener)
	l.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			l.running.Go(func() { l.forward(conn, node, target) })
		}
	})
	return listener.Addr().String(), nil
}

func (l *replicaLinks) forward(client net.Conn, node int, target string) {
	defer l.remove(client)
	if !l.add(client, link{follower: -1, leader: node}) {
		return
	}
	first := make([]byte, 512)
	n, err := io.ReadAtLeast(client, first, requestHeaderBytes+len("broker-0"))
	if err != nil || !l.add(client, link{followerOf(first[:n]), node}) {
		return
	}
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()
	l.running.Go(func() {
		_, _ = io.Copy(client, server)
		_ = client.Close()
	})
	_, _ = io.Copy(server, io.MultiReader(bytes.NewReader(first[:n]), client))
}

// followerOf returns the node that the client ID of a request names, or -1.
func followerOf(request []byte) int {
	for id := range clusterSize {
		if bytes.Contains(request, fmt.Appendf(nil, "broker-%d", id)) {
			return id
		}
	}
	return -1
}

// add registers a connection, unless its link is cut.
func (l *replicaLinks) add(conn net.Conn, via link) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.cut[via] {
		return false
	}
	if l.conns == nil {
		l.conns = map[net.Conn]link{}
	}
	l.conns[conn] = via
	return true
}

func (l *replicaLinks) remove(conn net.Conn) {
	_ = conn.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
}

// setCut replaces the set of cut links, and closes their connections.
func (l *replicaLinks) setCut(cut map[link]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut = cut
	for conn, via := range l.conns {
		if cut[via] {
			_ = conn.Close()
		}
	}
}

func (l *replicaLinks) close() {
	l.mu.Lock()
	l.closed = true
	for _, listener := range l.listeners {
		_ = listener.Close()
	}
	for conn := range l.conns {
		_ = conn.Close()
	}
	l.mu.Unlock()
	l.running.Wait()
}

// CutLink stops the replication between two nodes until the returned function is called. Both remain
// in the cluster, and keep serving clients and the third node.
func (c *KafkaCluster) CutLink(a, b int) (restore func()) {
	c.links.setCut(map[link]bool{{a, b}: true, {b, a}: true})
	return func() { c.links.setCut(nil) }
}

// Rack returns the broker.rack of a node. A consumer with that rack reads from it.
func (*KafkaCluster) Rack(node int) string { return fmt.Sprint("rack-", node) }
