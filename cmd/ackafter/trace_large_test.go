package main

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

const partialLabel = "matching entries only"

var traceEntry = regexp.MustCompile(`(?m)^(\+|in \d)`)

// requireTrace requires that a trace has the given number of entries, and says whether it is partial.
func (s *shell) requireTrace(t *testing.T, query string, entries int, isPartial bool) string {
	t.Helper()
	output := s.run(0, "trace", query)
	require.Len(t, traceEntry.FindAllString(output, -1), entries, query)
	if isPartial {
		require.Contains(t, output, partialLabel, query)
	} else {
		require.NotContains(t, output, partialLabel, query)
	}
	return output
}

func TestTraceOfALargeOperationShowsTheMatches(t *testing.T) {
	s := newShell(t, pgtest.New)
	op := s.FanOut(timeline.Message, "tick-1", 100)
	s.MustExec(t, `insert into %s.redeliveries values ('invoicing', 'invoice-99', 2, now()), ('invoicing', 'invoice-98', 2, now())`)

	output := s.requireTrace(t, "customer-99", 4, true)
	for _, want := range []string{op, "processed", "call key call-99", "redeliveries skipped", "remind-99"} {
		require.Contains(t, output, want)
	}
	require.Equal(t, output, s.run(0, "trace", ` "CUSTOMER-99"`))
	s.requireTrace(t, "invoice-99", 3, true)
	s.requireTrace(t, "remind-99", 1, true)
	s.requireTrace(t, "invoice-1", 2, true) // it has the first step, but the tick is earlier

	for _, whole := range []string{op, "tick-1", "nightly"} {
		s.requireTrace(t, whole, 200, false)
	}
}

func TestTraceAsJSONHasWholeOperations(t *testing.T) {
	s := newShell(t, pgtest.New)
	op := s.FanOut(timeline.Message, "tick-1", 100)
	output := s.run(0, "trace --json", op)
	require.Equal(t, output, s.run(0, "trace --json customer-99"))
	require.Contains(t, output, `"next_page": 2`)
	var found operator.Trace
	require.NoError(t, json.Unmarshal([]byte(regexp.MustCompile(`(?s)\{.*\}`).FindString(output)), &found))
	require.Len(t, found.Operations[0].Entries, 200)
}

func TestTraceOfOnePageIsWhole(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.FanOut(timeline.Message, "tick-1", 67)
	s.MustExec(t, `delete from %s.outbox_scheduled where id = 'remind-1'`)
	s.requireTrace(t, "customer-9", 3, true)
	s.MustExec(t, `delete from %s.outbox_scheduled where id = 'remind-2'`)
	s.requireTrace(t, "customer-9", 200, false)
}

func TestTraceDecidesForEachOperation(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.FanOut(timeline.Message, "tick-1", 100)
	s.FanOut(timeline.Request, "request-1", 2)
	output := s.requireTrace(t, "customer-2", 7+3, true)
	require.Regexp(t, `(?s)request-1.*remind-1.*`+partialLabel, output)
}

func TestTraceIsWholeForWhatBeganTheOperation(t *testing.T) {
	for _, kind := range []string{timeline.Request, timeline.Webhook, timeline.Event} {
		t.Run(kind, func(t *testing.T) {
			s := newShell(t, pgtest.New)
			s.FanOut(kind, "first", 100)
			s.requireTrace(t, "first", 200, false)
		})
	}
	t.Run("its record has expired", func(t *testing.T) {
		s := newShell(t, pgtest.New)
		s.FanOut(timeline.Message, "first", 100)
		s.MustExec(t, `delete from %s.timeline where name = 'billing-jobs'`)
		s.requireTrace(t, "customer-1", 3, true)
	})
	t.Run("only its step is stored", func(t *testing.T) {
		s := newShell(t, pgtest.New)
		s.FanOut(timeline.Message, "first", 150)
		s.MustExec(t, `delete from %s.timeline`)
		s.MustExec(t, `update %s.steps set origin_id = 'first' where origin_id = 'invoice-1'`)
		s.requireTrace(t, "first", 200, false)
		s.requireTrace(t, "invoice-2", 1, true)
	})
	t.Run("it waits for another consumer", func(t *testing.T) {
		s := newShell(t, pgtest.New)
		s.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type) values (0, 'first', 'orders', '')`)
		s.MustExec(t, `insert into %s.outbox (shard, id, aggregatetype, type, header_keys, header_values)
select 0, 'invoice-' || n, 'invoicing', '', array[$1::text], array[convert_to($2, 'UTF8')] from generate_series(1, 300) n`,
			origin.Header, origin.OfMessage("", "orders", "first", nil).Operation)
		s.requireTrace(t, "first", 200, false)
		s.requireTrace(t, "invoice-1", 1, true)
	})
}
