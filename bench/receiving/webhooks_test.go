package receiving

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/bench/internal/latency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
	"github.com/ackafter/ackafter/webhook"
)

const (
	secret          = "the secret of the benchmark"
	idHeader        = "X-Github-Delivery"
	typeHeader      = "X-Github-Event"
	signatureHeader = "X-Hub-Signature-256"
)

// BenchmarkCompareWebhooks stores GitHub's webhooks, from fewer senders than the pool has connections, and from many more.
func BenchmarkCompareWebhooks(b *testing.B) {
	b.Run("senders=8", func(b *testing.B) { compareWebhooks(b, 8, 600) })
	b.Run("senders=64", func(b *testing.B) { compareWebhooks(b, 64, 2000) })
}

func compareWebhooks(b *testing.B, senders, requests int) {
	db := pgtest.New(b)
	pool := latency.Pool(b, db.Pool)
	endpoint, err := webhook.New(webhook.Config{Pool: pool, Schema: db.Schema, Name: "github", Verifier: webhook.GitHub(secret)})
	must(b, err)
	body := `{"text": "` + strings.Repeat(rand.Text(), 39) + `"}` // 1 KiB
	signature := sign([]byte(body))
	l := load{clients: senders, requests: requests, body: body, header: func(id string) http.Header {
		return http.Header{idHeader: {id}, typeHeader: {"push"}, signatureHeader: {signature}}
	}}
	contender := func(name string, h http.Handler, table string) turns.Contender {
		rows := func() int { return db.Int(b, "select count(*) from %s."+table) }
		return l.contender(b, fmt.Sprint(name, "-", senders), h, rows)
	}
	turns.Compare(b, rounds,
		contender("hand-endpoint", handEndpoint(b, db, pool), "hand"),
		contender("bare-endpoint", bareEndpoint(b, db, pool), "bare"),
		contender("endpoint", endpoint, "webhook_deliveries"))
}

func sign(body []byte) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(body)
	return "sha256=" + hex.EncodeToString(mac.Sum(nil))
}

// handEndpoint verifies and deduplicates, and stores what a worker needs to handle the deliveries in order.
func handEndpoint(b *testing.B, db *pgtest.DB, pool *pgxpool.Pool) handler {
	db.MustExec(b, `create table %s.hand (id text collate "C" primary key, seq bigserial, type text, headers jsonb, body bytea,
	received_at timestamptz default now(), done bool default false);
create index on %s.hand (seq) where not done`)
	insert := db.SQL(`insert into %s.hand (id, type, headers, body) values ($1, $2, $3, $4) on conflict do nothing`)
	return func(r *http.Request, body []byte) ([]byte, error) {
		if !hmac.Equal([]byte(sign(body)), []byte(r.Header.Get(signatureHeader))) {
			return nil, errors.New("the signature is wrong")
		}
		r.Header.Del(signatureHeader)
		_, err := pool.Exec(r.Context(), insert, r.Header.Get(idHeader), r.Header.Get(typeHeader), r.Header, body)
		return nil, err
	}
}

// bareEndpoint verifies nothing, and inserts only the ID and the body.
func bareEndpoint(b *testing.B, db *pgtest.DB, pool *pgxpool.Pool) handler {
	db.MustExec(b, `create table %s.bare (id text collate "C" primary key, body bytea)`)
	insert := db.SQL(`insert into %s.bare values ($1, $2)`)
	return func(r *http.Request, body []byte) ([]byte, error) {
		_, err := pool.Exec(r.Context(), insert, r.Header.Get(idHeader), body)
		return nil, err
	}
}
