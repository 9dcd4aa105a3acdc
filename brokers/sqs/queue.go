package sqs

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
)

const (
	maxBatch       = 10 // entries per request, a limit of SQS
	concurrency    = 8  // concurrent requests of one kind
	requestTimeout = 10 * time.Second
	sendTimeout    = 25 * time.Second // for large requests; below the dispatcher's default timeout
)

var queuePattern = regexp.MustCompile(`^(https?://\S+/)?[\w-]{1,80}(\.fifo)?$`)

func checkQueue(field, queue string) error {
	switch {
	case queuePattern.MatchString(queue):
		return nil
	case queuePattern.MatchString(strings.Trim(queue, "\"' \t\r\n")):
		return fmt.Errorf("sqs: %s is %.200q: remove the quotes, spaces or line break around the queue's URL or name", field, queue)
	}
	return fmt.Errorf("sqs: %s is %.200q, but must be a queue's URL or name (up to 80 letters, digits, - and _)", field, queue)
}

func queueName(queue string) string { return path.Base(queue) }

func isFIFO(queue string) bool { return strings.HasSuffix(queue, ".fifo") }

// urlCache resolves queue names. Entries never expire, because a recreated queue keeps its URL.
type urlCache struct{ urls sync.Map }

func (c *urlCache) resolve(ctx context.Context, client *awssqs.Client, queue string) (string, error) {
	if strings.Contains(queue, "/") {
		return queue, nil
	}
	if url, ok := c.urls.Load(queue); ok {
		return url.(string), nil
	}
	out, err := client.GetQueueUrl(ctx, &awssqs.GetQueueUrlInput{QueueName: &queue})
	if err != nil {
		return "", err
	}
	url := aws.ToString(out.QueueUrl)
	c.urls.Store(queue, url)
	return url, nil
}
