// Package citus tests the library on a Citus cluster with at least two data nodes. Run it with
// `make test-citus`.
//
// CITUS_URL is the address of the coordinator, for a superuser. CITUS_CRASH is a command that crashes
// a server and returns once it accepts connections again. It gets one more argument: 0 for the
// coordinator, and 1 or 2 for a data node. Use a disposable cluster with fsync on and a
// citus.recover_2pc_interval of about a second.
package citus
