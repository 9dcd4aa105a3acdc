package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

func TestMain(m *testing.M) {
	if isChild() {
		if err := childMain(context.Background()); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// Each case must pass the audit with a small number of messages.
func TestContests(t *testing.T) {
	testmain.SkipUnlessFull(t)
	servers.RequireShared(t, "DATABASE_URL")
	for _, h := range slices.Backward(selectHeats(options{rounds: turns.MinRounds, scale: 0.01})) {
		t.Run(h.String(), func(t *testing.T) {
			t.Parallel()
			testHeat(t, h)
		})
	}
}

// Each Go benchmark must run, and report the cases that its contest compares.
func TestParts(t *testing.T) {
	testmain.SkipUnlessFull(t)
	for _, variable := range []string{"DATABASE_URL", "KAFKA_BROKERS"} {
		servers.RequireShared(t, variable)
	}
	for _, h := range selectHeats(options{parts: true, rounds: turns.MinRounds}) {
		t.Run(h.contest.name, func(t *testing.T) {
			result, err := measurePart(t.Context(), h)
			if err != nil {
				t.Fatal(err)
			}
			if result.Rounds != turns.MinRounds || len(result.Ratios) != len(h.contest.comparisons) {
				t.Errorf("got %d rounds and the ratios %v, want %d and %v", result.Rounds, result.Ratios, turns.MinRounds, h.contest.comparisons)
			}
		})
	}
}

func testHeat(t *testing.T, h heat) {
	servers.RequireShared(t, map[string]string{"rabbitmq": "AMQP_URL", "kafka": "KAFKA_BROKERS", noBroker: "DATABASE_URL"}[h.broker])
	db, err := openDatabase(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer db.close()
	result, err := measure(t.Context(), db, h)
	if errors.Is(err, errServerNotLocal) {
		t.Log(err) // make bench omits the contest too
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, got := range result.Cases {
		counted := got.Trips > 0 && got.Statements > 0 && got.WAL > 0
		timed := got.PerSecond.Value > 0 && (got.DelayMillis != 0) == (h.cases[i].DelaySamples > 0)
		if h.contest.comparesCost() {
			timed = got.ServerMicros.Value > 1
		}
		if h.cases[i].Traffic == idle {
			continue // a short turn may fall between two polls
		}
		if !timed || !counted || h.cases[i].keepsRecords() != (got.Disk > 0) {
			t.Errorf("%+v", got)
		}
	}
}

func TestContestsNameExistingCases(t *testing.T) {
	t.Parallel()
	for _, c := range consumerContests() {
		for _, name := range c.caseNames() {
			if !slices.Contains(caseNames(), name) {
				t.Errorf("%s has the case %s, which does not exist", c.name, name)
			}
		}
	}
}

func TestMiddleOfATurnExcludesWaitsAtItsEnds(t *testing.T) {
	t.Parallel()
	at := func(seconds int64, settled int) mark { return mark{time.Unix(seconds, 0), settled} }
	l := lap{size: 100, start: at(0, 0), early: at(4, 10), late: at(6, 90), end: at(10, 100)}
	if whole, middle := l.perSecond(false), l.perSecond(true); whole != 10 || middle != 40 {
		t.Errorf("the rates are %v and %v, want 10 and 40", whole, middle)
	}
}

// A measurement is rejected if the database contents are wrong.
func TestAuditFails(t *testing.T) {
	servers.RequireShared(t, "DATABASE_URL")
	t.Parallel()
	db, err := openDatabase(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer db.close()
	schema, err := db.prepare(t.Context(), benchCase{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.drop(context.Background(), schema) }()
	if err := db.audit(t.Context(), schema, expected{effects: 1}); err == nil {
		t.Error("an effect is missing, and the audit passed")
	}
}

func TestServerTimeCountsNewSessionsAndIgnoresEndedOnes(t *testing.T) {
	t.Parallel()
	before := cpuTimes{1: 10, 2: 500}
	after := cpuTimes{1: 13, 3: 4}
	if got := after.since(before); got != 7 {
		t.Errorf("the sessions have used %v, want 7ns", got)
	}
}
