package sqs

import (
	"errors"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// errorClass says how a request, or one entry of it, failed.
type errorClass int

const (
	rejected    errorClass = iota // any other client error, such as a missing queue
	unavailable                   // no response, a server error, or missing or invalid credentials
	throttled
	forbidden
	invalid // the content is not acceptable
)

func classify(err error) errorClass {
	var api smithy.APIError
	if !errors.As(err, &api) || failedBeforeSending(err) {
		return unavailable
	}
	code := strings.TrimSuffix(strings.TrimPrefix(api.ErrorCode(), "AWS.SimpleQueueService."), "Exception")
	switch code {
	case "RequestThrottled", "Throttling", "KmsThrottled", "KMS.Throttling", "OverLimit":
		return throttled
	case "AccessDenied", "KmsAccessDenied", "KMS.AccessDenied":
		return forbidden
	case "InvalidMessageContents", "InvalidParameterValue", "BatchRequestTooLong":
		return invalid
	case "ExpiredToken", "InvalidClientTokenId", "UnrecognizedClient", "SignatureDoesNotMatch", "RequestExpired":
		return unavailable
	}
	var response *smithyhttp.ResponseError
	if api.ErrorFault() == smithy.FaultServer || (errors.As(err, &response) && response.HTTPStatusCode() >= 500) {
		return unavailable
	}
	return rejected
}

// failedBeforeSending reports whether an operation failed without a response from SQS. Its error then
// comes from the provider of the credentials, such as STS, and says nothing about the queue or the event.
func failedBeforeSending(err error) bool {
	var operation *smithy.OperationError
	if !errors.As(err, &operation) {
		return false
	}
	fromOtherService := errors.As(operation.Err, new(*smithy.OperationError))
	return fromOtherService || !errors.As(operation.Err, new(*smithyhttp.ResponseError))
}

// isStaleHandle reports whether a request for a received message failed because the message or its
// queue has changed since. A redelivery has a new handle, and polls report a missing queue.
func isStaleHandle(err error) bool {
	class := classify(err)
	return class == rejected || class == invalid
}

// entryID names entry i of a batch request.
func entryID(i int) *string { return aws.String(strconv.Itoa(i)) }

// entryErrors returns the result of each of n entries. SQS reports their failures with HTTP 200.
func entryErrors(n int, failed []types.BatchResultErrorEntry) []error {
	errs := make([]error, n)
	for _, f := range failed {
		e := &smithy.GenericAPIError{Code: aws.ToString(f.Code), Message: aws.ToString(f.Message), Fault: smithy.FaultServer}
		if f.SenderFault {
			e.Fault = smithy.FaultClient
		}
		if i, err := strconv.Atoi(aws.ToString(f.Id)); err == nil && i >= 0 && i < n {
			errs[i] = e
		}
	}
	return errs
}
