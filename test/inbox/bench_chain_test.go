package inbox_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// byHandChained is the upper bound for one transaction per message. It makes two round trips: the update,
// and the commit together with the next claim.
type byHandChained struct{ byHand }

func (h *byHandChained) handle(b *testing.B, first, n int) time.Duration {
	began := time.Now()
	conn, err := h.Pool.Acquire(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Release()
	err = h.trip(b, conn, "begin", "m"+strconv.Itoa(first))
	for i := first; i < first+n && err == nil; i++ {
		if _, err = conn.Exec(b.Context(), h.update, i%1000, 1); err != nil {
			break
		}
		if i == first+n-1 {
			_, err = conn.Exec(b.Context(), "commit")
			break
		}
		err = h.trip(b, conn, "commit and chain", "m"+strconv.Itoa(i+1))
	}
	if err != nil {
		b.Fatal(err)
	}
	return time.Since(began)
}

// trip sends begin, and claims the message.
func (h *byHandChained) trip(b *testing.B, conn *pgxpool.Conn, begin, id string) error {
	begins, err := conn.Conn().Prepare(b.Context(), begin, begin) // once per connection
	if err != nil {
		return err
	}
	claim, err := conn.Conn().Prepare(b.Context(), h.insert, h.insert)
	if err != nil {
		return err
	}
	p := conn.Conn().PgConn().StartPipeline(b.Context())
	p.SendQueryPrepared(begins.Name, nil, nil, nil)
	p.SendQueryPrepared(claim.Name, [][]byte{[]byte("fixture"), []byte(id)}, nil, nil)
	if err := p.Sync(); err != nil {
		return err
	}
	for range 2 {
		result, err := p.GetResults()
		if err != nil {
			return err
		}
		if _, err := result.(*pgconn.ResultReader).Close(); err != nil {
			return err
		}
	}
	return p.Close()
}
