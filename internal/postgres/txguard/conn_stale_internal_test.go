package txguard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCloseLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var limit CloseLimit
		for range 3 {
			allowed := 0
			for range 6000 {
				if limit.allow() {
					allowed++
				}
				time.Sleep(10 * time.Millisecond)
			}
			require.Equal(t, 100, allowed, "in a minute")
		}
	})
}
