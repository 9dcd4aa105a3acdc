//go:build unix

package soak

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// cluster holds the servers of a soak test. Workers and producers connect through proxies.
type cluster struct {
	postgres, rabbit, kafka *server
}

// server is one server and its restart methods, which are used round-robin.
type server struct {
	name     string
	url      string // through the proxy
	proxy    *faultproxy.Proxy
	restarts []restart
}

type restart struct {
	how string
	do  func(context.Context) error
}

// newCluster starts private servers that the test may restart.
func newCluster(t *testing.T) cluster {
	t.Helper()
	servers.RequireProgram(t, "postgres")
	servers.RequireProgram(t, "rabbitmq-server")
	servers.RequireProgram(t, "java")
	var pg *servers.PostgreSQL
	var rabbit *servers.RabbitMQ
	var kafka *servers.Kafka
	concurrently(t,
		func() (err error) {
			pg, err = servers.StartPostgreSQL(t.Context(), t.TempDir(), servers.PostgreSQLConfig{})
			return err
		},
		func() (err error) {
			rabbit, err = servers.StartRabbitMQ(t.Context(), t.TempDir(), servers.RabbitMQConfig{})
			return err
		},
		func() (err error) {
			kafka, err = servers.StartKafka(t.Context(), t.TempDir(), servers.KafkaConfig{})
			return err
		},
	)
	t.Cleanup(func() { concurrently(t, pg.Close, rabbit.Close, kafka.Close) })
	s := behindProxies(t, pg.URL(), rabbit.URL(), kafka.URL())
	s.postgres.restarts = []restart{
		{"fast", sequence(pg.Stop, pg.Start)},
		{"immediate", sequence(pg.Kill, pg.Start)},
		{"killed", func(ctx context.Context) error { return killBackend(ctx, pg.URL()) }},
	}
	// RabbitMQ 3.10 may forget a new queue when it is killed: the first stop is an
	// orderly one.
	s.rabbit.restarts = []restart{{"stopped", sequence(rabbit.Stop, rabbit.Start)}, {"killed", sequence(rabbit.Kill, rabbit.Start)}}
	s.kafka.restarts = []restart{{"stopped", sequence(kafka.Stop, kafka.Start)}, {"killed", sequence(kafka.Kill, kafka.Start)}}
	return s
}

// sharedCluster uses the shared test servers, which must not be restarted.
func sharedCluster(t *testing.T) cluster {
	t.Helper()
	postgresURL, kafkaAddress := pgtest.URL(t), kafkatest.Brokers(t)[0] // first, since they skip the test in -short mode
	amqpURL, err := servers.AMQPURL()
	servers.Require(t, err)
	return behindProxies(t, postgresURL, amqpURL, kafkaAddress)
}

func behindProxies(t *testing.T, postgresURL, rabbitURL, kafkaAddress string) (s cluster) {
	t.Helper()
	s.postgres, s.rabbit = &server{name: "postgresql"}, &server{name: "rabbitmq"}
	s.postgres.proxy, s.postgres.url = faultproxy.InFrontOf(t, postgresURL)
	s.rabbit.proxy, s.rabbit.url = faultproxy.InFrontOf(t, rabbitURL)
	s.kafka = &server{name: "kafka", url: kafkaAddress, proxy: faultproxy.Start(t, kafkaAddress)}
	return s
}

// concurrently runs the functions in parallel, and fails the test if one returns an error.
func concurrently(t *testing.T, do ...func() error) {
	t.Helper()
	errs := make([]error, len(do))
	var all sync.WaitGroup
	for i, f := range do {
		all.Go(func() { errs[i] = f() })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func sequence(steps ...func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, do := range steps {
			if err := do(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// killBackend kills one PostgreSQL backend, like the OOM killer. The server then terminates all other
// sessions and runs crash recovery.
func killBackend(ctx context.Context, url string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it will be broken
	var pid int
	if err := conn.QueryRow(ctx, `select pid from pg_stat_activity
		where backend_type = 'client backend' order by pid = pg_backend_pid(), random() limit 1`).Scan(&pid); err != nil {
		return fmt.Errorf("find a session to kill: %w", err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("kill a session: %w", err)
	}
	for conn.Ping(ctx) == nil { // until the server has ended this one, too
		if err := drill.Pause(ctx, pollInterval); err != nil {
			return err
		}
	}
	for {
		err := servers.PingPostgreSQL(ctx, url)
		if err == nil {
			return nil
		}
		if drill.Pause(ctx, pollInterval) != nil {
			return fmt.Errorf("PostgreSQL has not recovered from a killed session: %w", err)
		}
	}
}

const pollInterval = 50 * time.Millisecond

// networkFaults returns the connection faults, which are used round-robin.
func (s cluster) networkFaults() []func(context.Context) error {
	cut := func(p *faultproxy.Proxy) func(context.Context) error {
		return func(context.Context) error { p.Cut(); return nil }
	}
	commit := func(context.Context) error { // loses the response to a commit
		s.postgres.proxy.CutBefore(faultproxy.Reply, "COMMIT\x00")
		return nil
	}
	stall := func(ctx context.Context) error {
		s.postgres.proxy.Stall()
		defer s.postgres.proxy.Resume()
		return drill.Pause(ctx, time.Second)
	}
	return []func(context.Context) error{
		commit, cut(s.rabbit.proxy), commit, cut(s.kafka.proxy), commit, cut(s.postgres.proxy), commit, stall,
	}
}
