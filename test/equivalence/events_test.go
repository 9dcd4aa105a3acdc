package equivalence

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/outbox"
)

// eventCases have effects that follow the commit.
var eventCases = []handlerCase{
	{
		Name:     "events with derived IDs",
		Handle:   inTurn(publish("received"), deposit, publish("booked"), failOn("3.4", errBug)),
		SetAside: []string{"3.4"},
	},
	{Name: "a timer that a later payment cancels", Handle: func(ctx context.Context, c call) error {
		id := fmt.Sprint("reminder-", c.Account)
		if c.Number%3 == 1 {
			return outbox.Write(ctx, c.Tx, outbox.Event{ID: id, Topic: "reminders", NotBefore: time.Now().Add(time.Hour)})
		}
		canceled, err := outbox.Cancel(ctx, c.Tx, id)
		if err != nil {
			return err
		}
		return c.Journal(ctx, fmt.Sprint("canceled: ", canceled))
	}},
	{
		Name:     "a mail after the commit",
		Handle:   inTurn(deposit, mailAfterCommit, failOn("1.4", errBug)),
		SetAside: []string{"1.4"},
	},
}
