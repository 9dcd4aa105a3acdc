// Package calls tests consumer.Config.ConcurrentCalls on PostgreSQL: when a step relinquishes its handler's transaction, and
// what copies, operators and crashes can do meanwhile. It also runs the first handler of docs/payments.md.
//
// A replica is a runner with its own broker, so that a test decides which one gets a copy. Package promises runs the
// twelve promises with the setting.
package calls
