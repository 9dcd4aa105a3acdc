//go:build recovery

// Package recovery tests that a worker catches up after a fault while messages keep arriving.
//
// Worker processes consume from real brokers, and reach PostgreSQL through a proxy that adds latency
// and counts statements. The configurations cover every pair of options. Each one meets every fault:
// a failing handler, a poison message, a database outage, a pause, a rebalance and a killed worker.
//
// TestRecoveryCost is part of make test-all, and judges by counts. TestRecoveryTime applies 60 % of the
// measured capacity and judges by the clock, so it runs only in make test-recovery, on an idle machine.
package recovery
