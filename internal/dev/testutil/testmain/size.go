package testmain

import (
	"os"
	"testing"
)

// Full reports whether ACKAFTER_FULL is set, as it is by make test-full.
func Full() bool { return os.Getenv("ACKAFTER_FULL") != "" }

// Size returns full in a [Full] run and usual otherwise. usual must suffice to expose the defect.
func Size[T any](usual, full T) T {
	if Full() {
		return full
	}
	return usual
}

// Variants returns the variants to test for the nth case: all of them in a [Full] run,
// otherwise one in rotation.
func Variants[T any](nth int, all []T) []T {
	return Size(all[nth%len(all):][:1], all)
}

// The reasons for leaving a test to a longer command or a complete clone. They are the only skips that CI allows.
const (
	LeftToAll  = "is a further variant, or needs a program other than PostgreSQL; make test-all runs it"
	LeftToFull = "slow; make test-full runs it"
	NoHistory  = "not run: earlier releases come from the git history; use a complete clone, or run git fetch --unshallow"
)

// QuickVariable is set for the tests that make test runs.
const QuickVariable = "ACKAFTER_QUICK"

// Quick reports whether the test runs as part of make test, or of a [Plain] go test.
func Quick() bool { return os.Getenv(QuickVariable) != "" || Plain() }

// SkipIfQuick leaves a test, or a further variant of one, to make test-all.
func SkipIfQuick(t *testing.T) {
	t.Helper()
	if Quick() {
		t.Skip(LeftToAll)
	}
}

// SkipUnlessFull leaves a slow test to a [Full] run. Every guarantee must keep a test that does not call it.
func SkipUnlessFull(t *testing.T) {
	t.Helper()
	if !Full() {
		t.Skip(LeftToFull)
	}
}
