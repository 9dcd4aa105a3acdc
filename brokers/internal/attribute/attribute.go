// Package attribute decides which headers may be left out of an event that exceeds a broker's limits.
package attribute

import (
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/operation/origin"
	"github.com/ackafter/ackafter/internal/replay"
)

// Optional returns the headers that this library adds as context, the least useful first. The time
// is last, because consumer.Config.Horizon reads it.
func Optional() []string {
	return []string{"baggage", "tracestate", "traceparent", origin.Header, replay.Header, consumer.HeaderTime}
}

// Fit deletes optional attributes until fits reports true, or none is left.
func Fit[V any](attributes map[string]V, fits func() bool) {
	for _, name := range Optional() {
		if fits() {
			return
		}
		delete(attributes, name)
	}
}
