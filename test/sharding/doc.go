// Package sharding tests docs/scaling.md against PostgreSQL and the brokers.
package sharding
