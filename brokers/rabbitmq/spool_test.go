//go:build unix

package rabbitmq_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// largeBacklog is the number of messages of 1 MiB in these tests, of which 32 fit into memory.
const largeBacklog = 64

func largeBody(i int) []byte { return bytes.Repeat([]byte{byte(i), 'a', 'b', 'c'}, 1<<18) }

// newLargeBacklog returns a queue with large messages, and a source for it.
func newLargeBacklog(t *testing.T, log *logBuffer) (*client, *rabbitmq.Source) {
	c := newClient(t, brokerURL(t), nil)
	for i := range largeBacklog {
		c.sendAll(amqp.Publishing{Body: largeBody(i)})
	}
	return c, newSource(t, rabbitmq.Config{URL: brokerURL(t), Queue: c.queue, Logger: log.logger()})
}

// prefetchAll starts a worker, and waits until its stream holds the whole backlog.
func prefetchAll(t *testing.T, source *rabbitmq.Source) (*worker, consumer.Stream) {
	w := start(t, source)
	first := w.next()
	require.True(t, bytes.Equal(largeBody(0), first.Body))
	poll.Equal(t, "the prefetched messages", largeBacklog, func() int { return rabbitmq.Received(first.stream) })
	first.ack(t)
	return w, first.stream
}

func (w *worker) wantLargeBodies(from int) {
	for i := from; i < largeBacklog; i++ {
		d := w.next()
		require.True(w.t, bytes.Equal(largeBody(i), d.Body), "message %d", i)
		d.ack(w.t)
	}
}

// The test measures the heap and sets TMPDIR, so it is not parallel.
//
// Guarantee: B13.
func TestLargeBacklogWaitsInFiles(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	_, source := newLargeBacklog(t, new(logBuffer))
	before := liveHeap()
	w, _ := prefetchAll(t, source)
	require.Less(t, liveHeap()-before, 40<<20)
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, names, "a crash would leave these files behind")
	w.wantLargeBodies(1)
}

func TestLargeBacklogWithoutAWritableDirectory(t *testing.T) {
	var log logBuffer
	_, source := newLargeBacklog(t, &log)
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	w, _ := prefetchAll(t, source)
	w.wantLargeBodies(1)
	require.Equal(t, 1, log.count("writable TMPDIR"))
}

func TestStoppingDeletesTheFilesAndReturnsTheirMessages(t *testing.T) {
	t.Parallel()
	c, _ := newLargeBacklog(t, new(logBuffer))
	w, stream := prefetchAll(t, newSource(t, rabbitmq.Config{URL: brokerURL(t), Queue: c.queue}))
	files := rabbitmq.BodyFiles(stream)
	require.NotEmpty(t, files)
	content := make([]byte, 1<<10)
	_, err := files[0].ReadAt(content, 0)
	require.NoError(t, err)
	require.NotContains(t, string(content), "abc"+string(content[:1])+"abc", "the file is not encrypted")

	w.stop()
	c.awaitWaiting(largeBacklog - 1)
	for _, file := range files {
		require.ErrorIs(t, file.Close(), os.ErrClosed)
	}
}

// Guarantee: B13.
func TestUnreadableFileLosesNoMessage(t *testing.T) {
	t.Parallel()
	var log logBuffer
	_, source := newLargeBacklog(t, &log)
	w, stream := prefetchAll(t, source)
	require.NoError(t, rabbitmq.BodyFiles(stream)[0].Truncate(1))
	for next := 1; next < largeBacklog; {
		d := w.next()
		require.NotEmpty(t, d.Body)
		i := int(d.Body[0])
		require.LessOrEqual(t, i, next, "a message has overtaken the unreadable one")
		require.True(t, bytes.Equal(largeBody(i), d.Body))
		next = max(next, i+1)
		_ = d.stream.Ack(context.Background(), d.Message) // fails on the stream that is lost
	}
	require.Equal(t, 1, log.count("cannot read a message's temporary file"))
}
