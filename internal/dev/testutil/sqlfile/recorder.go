package sqlfile

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Recorder is a pool that remembers its statements. It is for SQL that a function assembles just before
// sending it. It is safe for concurrent use.
type Recorder struct {
	*pgxpool.Pool

	mu   sync.Mutex
	sent []string
}

// NewRecorder returns a recorder with the settings of db, which is closed when the test ends.
func NewRecorder(t *testing.T, db *pgtest.DB) *Recorder {
	t.Helper()
	r := new(Recorder)
	cfg := db.Config()
	cfg.ConnConfig.Tracer = tracer{r}
	var err error
	r.Pool, err = pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(r.Close)
	return r
}

// Last returns the latest statement that contains part, and fails the test if there is none.
func (r *Recorder) Last(t *testing.T, part string) string {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, sql := range slices.Backward(r.sent) {
		if strings.Contains(sql, part) {
			return sql
		}
	}
	t.Fatalf("no statement contains %q", part)
	return ""
}

func (r *Recorder) record(sql string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = append(r.sent, sql)
}

// tracer records single statements and those of batches.
type tracer struct{ *Recorder }

func (t tracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	t.record(data.SQL)
	return ctx
}

func (t tracer) TraceBatchStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	for _, query := range data.Batch.QueuedQueries {
		t.record(query.SQL)
	}
	return ctx
}

func (tracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData)     {}
func (tracer) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}
func (tracer) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData)     {}
