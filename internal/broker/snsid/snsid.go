// Package snsid lets the inbox know both IDs of an SNS notification that arrives through SQS.
//
// sqs.AssignedID returns the ID from SNS, but a stored record may have the ID from SQS. The inbox looks for both.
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
