// Package outbox_test tests package outbox through its public API, on real servers.
package outbox_test
