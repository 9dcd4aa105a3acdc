package dispatch

import (
	"context"
	"fmt"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/util/unwrap"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/internal/workers/workertable"
)

// outletNamer is a publisher that knows more about its outlet than the kind of its broker.
type outletNamer interface{ Outlet() string }

// defaultOutlet returns the default of Config.Outlet. Its results are stored data.
func defaultOutlet(p brokers.Publisher) string {
	if namer, ok := unwrap.Find[outletNamer](p); ok {
		return namer.Outlet()
	}
	if namer, ok := unwrap.Find[consumer.SystemNamer](p); ok {
		return namer.System()
	}
	return "custom"
}

// Claim implements outbox.Dispatcher.Claim.
func (d *Dispatcher) Claim(ctx context.Context) error {
	if err := d.claim(ctx); err != nil && !pgerr.IsUndefinedOrDenied(err) {
		return fmt.Errorf("outbox: %w", err)
	}
	return nil
}

func (d *Dispatcher) claim(ctx context.Context) error {
	if d.cfg.Outlet == "" || d.claimed.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.cfg.DatabaseTimeout)
	defer cancel()
	err := workertable.ClaimOutlet(ctx, d.cfg.Pool, d.cfg.Schema, heartbeat.Claim(d.identity, d.cfg.Outlet))
	if err == nil {
		d.claimed.Store(true)
	}
	return err
}
