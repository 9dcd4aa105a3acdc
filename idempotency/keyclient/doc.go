// Package keyclient calls HTTP APIs that accept idempotency keys.
//
// [Transport] retries a request with one key. [Check] turns the final response into an error that
// package steps understands. See docs/payments.md for their use in a step.
package keyclient
