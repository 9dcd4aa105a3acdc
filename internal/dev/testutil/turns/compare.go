package turns

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"runtime/pprof"
	"strconv"
	"testing"
)

// The program in bench/ controls [Compare] with these environment variables.
const (
	// RatesFileVariable names a file to which each comparison appends its [Rates] as a JSON object.
	RatesFileVariable = "ACKAFTER_BENCH_RATES"
	// RoundsVariable replaces the number of rounds, unless it is empty or zero.
	RoundsVariable = "ACKAFTER_BENCH_ROUNDS"
)

// Contender is one side of [Compare]. Its name must not contain white space.
type Contender struct {
	Name string
	// Turn does a short piece of work, ideally for 0.1 to 0.5 s, and returns its operations per second.
	Turn func() float64
}

// Compare runs the contenders in turns. It reports each rate as a metric, and logs the ratio of each
// contender to the first. In a CPU profile, a turn and the goroutines that it starts have the label "case".
func Compare(b *testing.B, rounds int, contenders ...Contender) {
	b.Helper()
	requested, err := strconv.Atoi(cmp.Or(os.Getenv(RoundsVariable), "0"))
	if err != nil {
		b.Fatalf("%s: %v", RoundsVariable, err)
	}
	var names []string
	byName := map[string]Contender{}
	for _, c := range contenders {
		names = append(names, c.Name)
		byName[c.Name] = c
	}
	rates, err := Run(cmp.Or(requested, rounds), names, func(name string) (float64, error) {
		var rate float64
		pprof.Do(b.Context(), pprof.Labels("case", name), func(context.Context) { rate = byName[name].Turn() })
		return rate, nil
	})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(0, "ns/op") // the sum over all contenders is meaningless
	for _, name := range names {
		b.ReportMetric(rates.Rate(name).Value, name+"/s")
	}
	for _, name := range names[1:] {
		b.Logf("%s / %s: %v", name, names[0], rates.Ratio(name, names[0]))
	}
	if path := os.Getenv(RatesFileVariable); path != "" {
		if err := rates.appendTo(path); err != nil {
			b.Fatal(err)
		}
	}
}

func (r Rates) appendTo(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	err = json.NewEncoder(file).Encode(r)
	return errors.Join(err, file.Close())
}
