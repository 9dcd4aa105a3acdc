package main

import (
	"context"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
)

// placeOf returns the place of m in its key. That only explains the result of a command, so an error is a warning.
func placeOf(ctx context.Context, c *invocation, m *failures.Message) operator.Place {
	place, err := operator.PlaceOf(ctx, c.pool, c.schema, m)
	if err != nil {
		c.warn("Warning: cannot check whether the message is blocked: " + err.Error())
	}
	return place
}

// blockerID returns the value of the JSON field blocked_by.
func blockerID(place operator.Place) string {
	if place.Behind == nil {
		return ""
	}
	return place.Behind.ID
}

// printTopicAdvice prints the advice for places, if any has one. It is the same for all.
func printTopicAdvice(t *printer, places ...operator.Place) {
	for _, place := range places {
		if place.TopicAdvice != "" {
			t.row()
			t.row(place.TopicAdvice)
			return
		}
	}
}

// printPlace adds a row to the details of a message that is blocked, or that blocks others.
func printPlace(t *printer, place operator.Place) {
	if place.Behind != nil {
		t.row("", "Blocked by", place.Behind.Name())
	}
	if place.Blocks.N > 0 {
		t.row("", "Blocked messages", place.Blocks.String())
	}
}
