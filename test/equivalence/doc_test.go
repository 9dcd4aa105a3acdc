// Package equivalence tests that no setting for speed, and no kind of source, changes what a handler does.
//
// Each handler runs on real PostgreSQL with one worker, with Workers, with MaxBatch, as delayed retries on one replica and on two,
// as commands and as webhooks. Its rows, events, failures and calls to a provider must be equal in all of them. differences_test.go has the
// exceptions that docs/scaling.md lists, each with its exact result. test/interop/sqllibraries adds handlers with GORM.
package equivalence
