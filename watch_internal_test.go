package ackafter

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyOverlappingReplicasCount(t *testing.T) {
	t.Parallel()
	between := func(from, to int64) worker { return worker{SharedSince: time.Unix(from, 0), SeenAt: time.Unix(to, 0)} }
	for name, c := range map[string]struct {
		replicas []worker
		want     bool
	}{
		"one replica":                {[]worker{between(0, 60)}, false},
		"a standby":                  {[]worker{between(0, 60), between(58, 58)}, false},
		"a takeover after a crash":   {[]worker{between(0, 30), between(29, 60)}, false},
		"two at once":                {[]worker{between(0, 60), between(50, 59)}, true},
		"two at once, and a standby": {[]worker{between(0, 60), between(20, 20), between(30, 59)}, true},
	} {
		require.Equal(t, c.want, receiveAtOnce(c.replicas), name)
	}
}
