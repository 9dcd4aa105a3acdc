// Package soak keeps both brokers under load while it kills workers, restarts servers and resets
// connections, and then audits the ledgers:
//
//	make soak
//	make soak SOAK=2m
package soak
