package consumer

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSpreadDetector(t *testing.T) {
	t.Parallel()
	// Each delivery is "key partition time", in the order in which the runner receives them.
	for name, c := range map[string]struct {
		deliveries []string
		warnings   int
	}{
		"round robin":                 {[]string{"a t/0 1", "a t/1 2", "a t/0 3", "a t/1 4", "a t/0 5"}, 1},
		"round robin with a backlog":  {[]string{"a t/1 2", "a t/1 4", "a t/0 1", "a t/0 3"}, 1},
		"partitioned by key":          {[]string{"a t/0 1", "b t/1 2", "a t/0 3", "b t/1 4"}, 0},
		"added partition":             {[]string{"a t/0 1", "a t/0 2", "a t/2 3", "a t/2 4"}, 0},
		"added partition, interlaced": {[]string{"a t/0 1", "a t/2 3", "a t/0 2", "a t/2 4"}, 0},
		"added partition, read first": {[]string{"a t/2 3", "a t/0 1", "a t/2 4", "a t/0 2"}, 0},
		"one key in two topics":       {[]string{"a t/0 1", "a u/1 2", "a t/0 3"}, 0},
		"no key":                      {[]string{" t/0 1", " t/1 2", " t/0 3"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var logged bytes.Buffer
			log := messageLog{Logger: slog.New(slog.NewTextHandler(&logged, nil))}
			d := newSpreadDetector(true)
			for offset, delivery := range c.deliveries {
				fields := strings.Split(delivery, " ")
				sent := time.UnixMilli(int64(fields[2][0]))
				d.observe(t.Context(), log, &Message{Key: []byte(fields[0]), Position: fmt.Sprint(fields[1], "@", offset), Time: sent})
			}
			require.Equal(t, c.warnings, strings.Count(logged.String(), "a key arrives in several partitions"))
		})
	}
}

// This test is not parallel, because it counts allocations.
func TestSpreadDetectorDoesNotAllocatePerMessage(t *testing.T) {
	ms := make([]*Message, 10*maxRemembered)
	for i := range ms {
		ms[i] = &Message{Key: fmt.Append(nil, i), Position: fmt.Sprint("orders/3@", i), Time: time.Now()}
	}
	d := newSpreadDetector(true)
	allocations := testing.AllocsPerRun(3, func() {
		for _, m := range ms {
			d.observe(t.Context(), messageLog{}, m)
		}
	})
	require.Zero(t, allocations)
	require.Len(t, d.homes, maxRemembered)
}
