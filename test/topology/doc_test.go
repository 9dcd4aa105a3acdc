// Package topology tests all features together behind PgBouncer and with a synchronous standby, and a move
// to another server.
package topology
