// Package snsid lets the inbox know both IDs of an SNS notification that arrives through SQS.
//
// sqs.AssignedID returns the ID from SNS, but in version 0.3.0 it returned the ID from SQS. A message that
// either version has recorded must not run again in the other, so the inbox claims both.
package snsid

import "strings"

const separator = " from SNS "

// Position returns the position of a notification. inQueue must end with "#" and the ID from SQS.
func Position(inQueue, snsID string) string { return inQueue + separator + snsID }

// InSQS returns the ID from SQS if position came from [Position] and id is the ID from SNS, and otherwise "".
func InSQS(position, id string) string {
	rest, endsWithID := strings.CutSuffix(position, id)
	inQueue, fromSNS := strings.CutSuffix(rest, separator)
	if !endsWithID || !fromSNS {
		return ""
	}
	return inQueue[strings.LastIndexByte(inQueue, '#')+1:]
}
