package main

import "strings"

// rewordedTexts replaces the log messages and error texts of releases with today's. Released tests
// match them to count events or to tell errors apart, and so can still check the behavior.
func rewordedTexts() *strings.Replacer {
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

		"or set Config.MessageID",
		"or set consumer.Config.MessageID, in an app through Consumer.Configure",

		"or choose another Config.MessageID",
		"or choose another consumer.Config.MessageID, in an app through Consumer.Configure",

		"it must read host:port", "it must have the form host:port",
		"make the dead letters with NewDeadLetter", "create the DeadLetter with NewDeadLetter",
		"not made by New or Group", "not created by New or Group",
		"the log is another one from 2 on", "the log diverges at 2",
		"does not know what was before it", "the log does not contain its leader epoch",
		"closed while it was opened", "closed during the handshake",
		"refuses the user", "rejected the user",
		"not as Config.Declare says", "differs from Config.Declare",
		"does not speak TLS", "does not use TLS",
		"it would come back", "would be consumed again",
		"would come back", "would be consumed again",
		"the topic %q of the dead letters does not exist", "the dead-letter topic %q does not exist",
		"see who in pg_locks", "find it in pg_locks",
		"source of a runner already", "already the source of a runner",
		"is required, or Batch, and both are nil", "is required unless Batch is set, and both are nil",
		"*sql.DB is none", "*sql.DB is not a transaction",
		"The retry has succeeded, unless", "The retry has succeeded.",
		"running already", "already running",
		"make the source with Queue or New", "create the source with Queue or New",
	)
}

// rewordedStartupLine is like rewordedTexts for the advice about restores. Its patterns include the tests' own
// code, because the warning about an asynchronous standby has kept the old words.
func rewordedStartupLine() *strings.Replacer {
	return strings.NewReplacer(
		`"has no key", "would lose acknowledged messages"`,
		`"has no key", "cannot deliver them again"`,

		"level=INFO.*a restore from a backup would lose acknowledged messages",
		"level=INFO.*advice for production: plan how producers resend",

		"level=INFO.*would lose acknowledged messages",
		"level=INFO.*advice for production: use a synchronous standby",
	)
}
