package workertable

import "errors"

// The dispatchers of earlier releases know only pauses, so an open recovery pauses their destinations. A destination
// has one row in pauses, which the recovery may share with an operator. Its column for_recovery says who needs the row,
// and the row must stay until neither does.

// Conditions on a row of pauses.
const (
	OperatorPause = `for_recovery is null`
	RecoveryPause = `for_recovery is true`
	SharedPause   = `for_recovery is false`
)

// RecoveryReason is the reason of a [RecoveryPause], as an SQL literal.
const RecoveryReason = `'a restore was declared, so its scheduled events wait for ackafter restored --done'`

// Assignments to a row of pauses, whose alias is p.
const (
	// AddOperator turns a RecoveryPause into a SharedPause, and changes no other.
	AddOperator = `for_recovery = case when p.for_recovery is not null then false end`
	// AddRecovery turns an OperatorPause into a SharedPause.
	AddRecovery = `for_recovery = false`
	// RemoveOperator turns a SharedPause into a RecoveryPause.
	RemoveOperator = `for_recovery = true, reason = ` + RecoveryReason
	// RemoveRecovery turns a SharedPause into an OperatorPause.
	RemoveRecovery = `for_recovery = null`
)

// ErrRecoveryPause means that an operator has tried to end a [RecoveryPause].
var ErrRecoveryPause = errors.New("this pause holds the scheduled events of an open recovery, and only `ackafter restored --done` ends it")
