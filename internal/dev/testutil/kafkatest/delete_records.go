package kafkatest

import (
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteBefore deletes the messages of a partition below offset, as retention does. The first broker
// must be its leader. kafka-go does not offer this request.
func (c *Topic) DeleteBefore(partition int, offset int64) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), Limit)
	defer cancel()
	conn, err := orNetwork(c.Dial)(ctx, "tcp", c.Brokers[0])
	require.NoError(c.T, err)
	defer conn.Close()
	require.NoError(c.T, conn.SetDeadline(time.Now().Add(Limit)))

	request := &kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: int32(Limit.Milliseconds()), Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: c.Name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: int32(partition), Offset: offset}},
	}}}
	_, err = conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, request, 1))
	require.NoError(c.T, err)

	var header struct{ Size, CorrelationID int32 }
	require.NoError(c.T, binary.Read(conn, binary.BigEndian, &header))
	body := make([]byte, header.Size-4)
	_, err = io.ReadFull(conn, body)
	require.NoError(c.T, err)
	response := kmsg.DeleteRecordsResponse{Version: request.Version}
	require.NoError(c.T, response.ReadFrom(body))
	require.Zero(c.T, response.Topics[0].Partitions[0].ErrorCode)
}
