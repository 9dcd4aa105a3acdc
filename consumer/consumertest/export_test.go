package consumertest

import (
	"slices"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// AllBut returns a Case.Except that skips all faults but the given ones. A full run skips none.
func AllBut(about ...string) (except []string) {
	for _, f := range faults() {
		if !testmain.Full() && !slices.Contains(about, f.name) {
			except = append(except, f.name)
		}
	}
	return except
}

// AllButShare is AllBut for the ith of n variants of a test, which divide the faults among them.
func AllButShare(i, n int) []string {
	var share []string
	for all := faults(); i < len(all); i += n {
		share = append(share, all[i].name)
	}
	return AllBut(share...)
}
