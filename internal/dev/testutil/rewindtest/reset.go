package rewindtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator"
)

// ForwardReset tests a source that continues at the end of the log if its offset is out of range. The reset must begin
// a new series of checkpoints. Otherwise the database would claim to have the effects of the skipped messages.
func ForwardReset(t *testing.T, newSource NewSource) {
	f := newFixture(t, newSource, pgtest.URL(t))
	f.process(3)
	f.send(3)
	f.DeleteBefore(0, 4)
	w := f.start()
	f.awaitCommit()
	require.NoError(t, w.stop())
	require.Equal(t, []string{"gap"}, f.rewindStates())
	require.Equal(t, 1, f.db.Int(t, "select count(*) from %s.operator_actions where action = 'gap' and note like 'offsets 3 to 5 of %'"))

	f.apply(operator.SkipGap)
	f.process(1)
	f.awaitLedger([]int{0, 1, 2, 6})
}
