package ackafter_test

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/status"
)

func TestStatusReportsAnAppThatFailsBeforeItsWorkersStart(t *testing.T) {
	t.Parallel()
	for cause, spoil := range map[string]func(*ackafter.Consumer){
		"two consumers are named": func(c *ackafter.Consumer) { c.Name = "billing" },
		"MaxBatch":                func(c *ackafter.Consumer) { c.Configure = func(cfg *consumer.Config[pgx.Tx]) { cfg.MaxBatch = -1 } },
	} {
		f := newFixture(t)
		app := f.open()
		app.Consume(f.consumer("billing", memory.New()))
		faulty := f.consumer("shipping", memory.New())
		spoil(&faulty)
		app.Consume(faulty)
		app.Publish(memory.NewPublisher(memory.New()))
		require.ErrorContains(t, app.Run(t.Context()), cause)

		s, err := status.Read(t.Context(), f.Pool, f.Schema)
		require.NoError(t, err)
		reported := map[string]string{}
		for _, finding := range s.Findings {
			if finding.Code == status.NoWorkers {
				reported[finding.Subject] = finding.Text
			}
		}
		for _, name := range []string{"billing", faulty.Name, "outbox"} {
			require.Contains(t, reported[name], cause, name)
		}
	}
}
