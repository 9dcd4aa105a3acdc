package nats

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestFullSubjectSeparatesTheSubjectsOfARecoveredStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var known targets
		known.setPatterns("ORDERS", []string{"orders.*"}, "orders.1")
		time.Sleep(lookupInterval)
		known.recordFullSubject("orders.2")
		assert.Equal(t, "stream ORDERS", known.name("orders.9"), "the stream may still be full")

		time.Sleep(time.Minute)
		known.recordFullSubject("orders.3")
		assert.Equal(t, "orders.9", known.name("orders.9"))
	})
}
