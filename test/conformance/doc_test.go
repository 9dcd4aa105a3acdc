// Package conformance tests that every package that uses PostgreSQL follows the same policy in the
// same faults. It runs each row of the table in subjects_test.go through each scenario in
// conformance_test.go, using only exported names. A new package is one more row.
package conformance
