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

// LeftToFull is the reason that [SkipUnlessFull] gives. It is the only skip that CI allows.
const LeftToFull = "slow; make test-full runs it"

// SkipUnlessFull leaves a slow test to a [Full] run. Every guarantee must keep a test that does not call it.
func SkipUnlessFull(t *testing.T) {
	t.Helper()
	if !Full() {
		t.Skip(LeftToFull)
	}
}
