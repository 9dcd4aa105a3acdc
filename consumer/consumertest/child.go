package consumertest

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/sandbox"
)

// runChild replaces Run in a child process. It handles messages in the parent's schema, and blocks at
// the crash point until it is killed.
func runChild(t *testing.T, c Case, address string) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err) // the parent has exited
	}
	defer func() { _ = conn.Close() }()
	parent := &parentConn{conn: conn}
	if err := json.NewDecoder(conn).Decode(&parent.config); err != nil {
		t.Fatal(err)
	}
	c.DatabaseURL = parent.config.DatabaseURL
	c.Timeout = parent.config.Timeout
	fx := &fixture{Case: c, db: &sandbox.DB{Config: c.sandboxConfig(), Schema: parent.config.InboxSchema, Path: parent.config.Path}}
	fx.batches = parent.config.Batches
	var ms []*consumer.Message
	for i, m := range parent.config.Messages {
		m.Raw = c.Messages[i].Raw
		ms = append(ms, &m)
	}
	source := newSource(ms...)
	source.onPoint = parent.at
	r := fx.runIn(fx.db.OpenRun(t, parent.config.RunSchema))
	r.StartTimeout()
	r.process(workerOptions{source: source, hooks: parent.hooks()})
	t.Fatalf("the worker did not reach the crash point: %s", parent.config.Point)
}

// parentConn is the child's connection to the test process.
type parentConn struct {
	conn   net.Conn
	config childConfig

	mu           sync.Mutex
	acknowledged []int // message indexes; the parent acts as the broker and must not redeliver them
}

// at is called at every crash point, and never returns from the configured one.
func (parent *parentConn) at(m crashPoint, indexes []int) {
	if m == afterAck {
		parent.mu.Lock()
		parent.acknowledged = append(parent.acknowledged, indexes...)
		parent.mu.Unlock()
	}
	if m == parent.config.Point && slices.Contains(indexes, parent.config.Index) {
		parent.mu.Lock()
		_ = json.NewEncoder(parent.conn).Encode(parent.acknowledged)
		_, _ = io.Copy(io.Discard, parent.conn) // blocks until SIGKILL
		os.Exit(1)                              // the parent has exited
	}
}

func (parent *parentConn) hooks() hooks {
	return hooks{
		claimed: func(_ context.Context, inv *invocation, _ pgx.Tx) error {
			parent.at(claimed, inv.indexes)
			return nil
		},
		statement: func(_ context.Context, inv *invocation, _ *pgx.Conn) {
			if len(inv.statements()) > 1 {
				parent.at(inHandler, inv.indexes)
			}
		},
		handled: func(_ context.Context, inv *invocation, _ pgx.Tx, err error) error {
			parent.at(inHandler, inv.indexes) // for a handler with a single statement
			if err == nil {
				parent.at(beforeCommit, inv.indexes)
			}
			return err
		},
	}
}
