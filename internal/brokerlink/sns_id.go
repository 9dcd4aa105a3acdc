package brokerlink

import "strings"

// This file lets the inbox know both IDs of an SNS notification that arrives through SQS.
//
// sqs.AssignedID returns the ID from SNS, but a stored record may have the ID from SQS. The inbox looks for both.

const separator = " from SNS "

// SNSPosition returns the position of a notification. inQueue must end with "#" and the ID from SQS.
func SNSPosition(inQueue, snsID string) string { return inQueue + separator + snsID }

// IDInSQS returns the ID from SQS if position came from [SNSPosition] and id is the ID from SNS, and otherwise "".
func IDInSQS(position, id string) string {
	rest, endsWithID := strings.CutSuffix(position, id)
	inQueue, fromSNS := strings.CutSuffix(rest, separator)
	if !endsWithID || !fromSNS {
		return ""
	}
	return inQueue[strings.LastIndexByte(inQueue, '#')+1:]
}
