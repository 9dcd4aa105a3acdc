// Package sharding tests docs/sharding.md against PostgreSQL and the brokers.
package sharding
