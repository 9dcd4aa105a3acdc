// Package promises has one test for each promise of docs/guarantees.md. make test runs them.
//
// A test lists its cases. Each case starts an app in worker processes, on real servers, and injects a fault before
// the handler, in it, at the commit or after it. The cases of messages and events run on Kafka and on RabbitMQ.
// A handler's effect is an entry in the table ledger, which has no unique constraint, so that a second effect
// would be visible.
//
// Apart from some timers, the apps have their default settings unless a case changes them. No case waits for a lease,
// a session or a retry delay to end; the fixture ends those early.
//
// Start with duplicates_test.go. The files fixture*_test.go provide the servers, the processes and the faults.
package promises
