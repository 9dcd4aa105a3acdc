// Package saga runs a three-step saga from messages and requests under seeded random faults: lost
// responses, SDK retries, rollbacks, retries that take another branch, stored error responses, operator
// actions, retention and SIGKILL. It then compares the provider's ledger with the committed orders.
// SAGA_SEED selects other faults.
//
// Further tests run the sagas of docs/steps.md through package consumertest, and count the refunds of its
// cancellation and of "Refunds" in docs/payments.md.
package saga
