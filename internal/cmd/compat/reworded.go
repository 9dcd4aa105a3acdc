package main

import "strings"

// rewordedLogs replaces the log messages of releases with today's. Released tests match them to count
// events, and so can still check the behavior.
func rewordedLogs() *strings.Replacer {
	return strings.NewReplacer(
		"waiting for what is away, to start",
		"waiting for the database or broker",

		"consumer paused: what it needs is away; nothing is lost, and no attempt is counted",
		"consumer paused: a dependency is unavailable; no message is lost, and no attempt is counted",

		"consumer resumed: messages are tried again",
		"consumer resumed: its dependencies are available again",

		"message set aside for good in failed_messages: somebody has to decide",
		"message set aside permanently in failed_messages: it requires action",

		"message set aside for good, in the dead letters",
		"message set aside permanently in the dead-letter queue",

		"it is kept unacknowledged until somebody removes the cause",
		"it stays unacknowledged until an operator removes the cause",

		"message runs alone: its process ended while it was in a handler",
		"message runs alone: a process crashed while handling it",

		"message held up by other transactions: does one keep a lock?",
		"message held up by other transactions: look for one that holds a lock",

		"message processed that had been set aside",
		"message processed by a delayed retry",

		"the dead letters are left behind",
		"abandoning the dead-letter publisher",

		"the dead letters could not be closed in order",
		"cannot close the dead-letter publisher",
	)
}
