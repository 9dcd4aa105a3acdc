package main

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
)

// ledgerAudit is a periodic job. The web UI's overview shows its last and its next tick.
func ledgerAudit() ackafter.Periodic {
	return ackafter.Periodic{
		Name:     "audit-ledger",
		Consumer: "shop-jobs",
		Interval: time.Minute,
		CatchUp:  time.Minute, // each audit covers the whole ledger, so missed ones need not run
		Handler:  consumer.JSON(auditLedger),
	}
}

// auditLedger fails if the accounts do not balance, so that `ackafter status` reports it.
func auditLedger(ctx context.Context, tx pgx.Tx, _ ackafter.Tick) error {
	var balance int64
	if err := tx.QueryRow(ctx, `select coalesce(sum(cents), 0) from ledger`).Scan(&balance); err != nil {
		return err
	}
	if balance != 0 {
		return consumer.Permanent(fmt.Errorf("the ledger is off by %d cents", balance))
	}
	return nil
}
