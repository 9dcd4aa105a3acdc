//go:build race

package invariants

// Check panics unless holds is true.
func Check(holds bool, invariant string) {
	if !holds {
		panic("ackafter: broken invariant: " + invariant)
	}
}
