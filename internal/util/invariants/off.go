//go:build !race

// Package invariants asserts conditions in builds with the race detector, and costs nothing in others. Users test with that
// detector too, so only a defect of the library may violate a condition: neither a user's misuse nor any order of goroutines.
package invariants

// Check panics unless holds is true, but only in such a build. Computing holds must have no effect, or it remains in all builds.
func Check(holds bool, invariant string) {}
