package simulation

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// clockSQL makes now() and the defaults of all columns read a sequence. A sequence is not transactional,
// so open transactions see the clock advance.
const clockSQL = `create sequence %s.clock;
create function %s.now() returns timestamptz stable language plpgsql
	as $$ begin return 'epoch'::timestamptz + pg_sequence_last_value('%s.clock') * interval '1 microsecond'; end $$;
do $$ declare c record; begin
	for c in select adrelid::regclass as t, attname from pg_attrdef join pg_attribute on attrelid = adrelid and attnum = adnum
		where adrelid in (select oid from pg_class where relnamespace = '%s'::regnamespace) and pg_get_expr(adbin, adrelid) = 'now()'
	loop execute 'alter table ' || c.t || ' alter ' || c.attname || ' set default %s.now()'; end loop;
end $$`

// clock tells the server the fake time.
type clock struct {
	mu       sync.Mutex
	conn     *pgx.Conn
	sequence string
	told     time.Time
}

func (c *clock) tell() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Equal(c.told) {
		return nil
	}
	c.told = now
	_, err := c.conn.Exec(context.Background(), "select setval($1::text::regclass, $2)", c.sequence, now.UnixMicro())
	return err
}

// link is a network path to the server that can be cut.
type link struct {
	clock *clock
	cut   atomic.Bool
}

var errCut = errors.New("the network is cut")

func (l *link) dial(_ context.Context, network, address string) (net.Conn, error) {
	if l.cut.Load() {
		return nil, errCut
	}
	conn, err := net.Dial(network, address) // the deadline of a context would be in fake time
	if err != nil {
		return nil, err
	}
	return linkConn{conn, l}, nil
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Write(b []byte) (int, error) {
	if c.link.cut.Load() {
		return 0, errors.Join(errCut, c.Close())
	}
	if err := c.link.clock.tell(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
