// Package runbook follows the runbook of docs/restores.md, with the order of its stages and its commands taken
// from that page. It restores a copy of a shop's database, and then compares the provider's calls with the orders.
// It also tests each kind of work that the page lists as protected, and follows "Orphans" of docs/payments.md,
// "Reordering the messages of a key" of docs/operating.md, "A message needs one from another topic" of docs/failures.md,
// and the remedies that are printed for a gap and for a loop of steps.
package runbook
