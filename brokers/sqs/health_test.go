package sqs

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/stretchr/testify/require"
)

func TestFailureOutlastsARedeliveryButNotAnIdleSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Client: new(awssqs.Client), Queue: "orders", VisibilityTimeout: time.Hour})
		require.NoError(t, err)
		failure := errors.New("connection reset")
		s.deletes.Record(failure, false)
		time.Sleep(time.Hour + 30*time.Second)
		require.ErrorIs(t, s.lastProblem(), failure)
		time.Sleep(time.Minute)
		require.NoError(t, s.lastProblem())
	})
}
