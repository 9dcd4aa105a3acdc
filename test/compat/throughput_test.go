package compat

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

// BenchmarkCompareRecordingOff runs one program on this release and on 223855f, which has no operations,
// and reports the ratio of their rates. That includes every other change between the releases.
// The control is a second process of 223855f, so its distance from 1 shows the noise.
func BenchmarkCompareRecordingOff(b *testing.B) {
	released, current := subprocess.Build(b, unpack(b, "223855f"), "./testdata/throughput"), subprocess.Build(b, ".", "./testdata/throughput")
	b.Run("batch=100", func(b *testing.B) { compareRates(b, released, current, "100", 4000) })
	b.Run("batch=1", func(b *testing.B) { compareRates(b, released, current, "1", 400) })
}

func compareRates(b *testing.B, released, current, maxBatch string, messages int) {
	db := pgtest.New(b)
	db.MustExec(b, "create table %s.accounts (id text primary key, cents int); insert into %s.accounts select i, 0 from generate_series(0, 9999) i")
	const rounds = 30
	contender := func(name, program string) turns.Contender {
		w := start(b, program, db, maxBatch)
		return turns.Contender{Name: name, Turn: func() float64 {
			fmt.Fprintln(w.in, messages)
			var seconds float64
			_, err := fmt.Fscanln(w.out, &seconds)
			require.NoError(b, err)
			return float64(messages) / seconds
		}}
	}
	contenders := []turns.Contender{contender("223855f", released), contender("off", current), contender("control", released)}
	turns.Compare(b, rounds, contenders...)
	require.Equal(b, (turns.WarmUp+rounds)*len(contenders)*messages, db.Int(b, "select sum(cents) from %s.accounts"))
}
