package kfake

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// produceFault may change a response, and hold it or lose it. The broker has already handled the request.
type produceFault func(*kmsg.ProduceRequest, *kmsg.ProduceResponse) (held time.Duration, lost bool)

// relay stands between a client and a real or fake cluster. It delays every response, and applies a fault to those of Produce.
type relay struct {
	t       *testing.T
	brokers kafkatest.Dial
	latency time.Duration
	uplink  *uplink // nil means no limit

	fault       atomic.Pointer[produceFault]
	maxRequest  atomic.Int64 // above this size, the broker disconnects; zero means no limit
	oversized   atomic.Int64 // the requests above that size
	produces    atomic.Int64
	metadata    atomic.Int64 // requests
	connections atomic.Int64
}

func (r *relay) setFault(f produceFault) { r.fault.Store(&f) }

func (r *relay) dial(ctx context.Context, network, address string) (net.Conn, error) {
	broker, err := r.brokers(ctx, network, address)
	if err != nil {
		return nil, err
	}
	r.connections.Add(1)
	near, far := net.Pipe()
	go func() {
		defer broker.Close()
		defer far.Close()
		for request := nextFrame(far); request != nil; request = nextFrame(far) {
			response := r.exchange(broker, request)
			if response == nil {
				return
			}
			_, _ = far.Write(response)
		}
	}()
	return near, nil
}

// exchange returns nil to close the connection.
func (r *relay) exchange(broker net.Conn, request []byte) (response []byte) {
	if limit := r.maxRequest.Load(); limit > 0 && int64(len(request)) > limit {
		r.oversized.Add(1)
		return nil
	}
	key := kmsg.Key(binary.BigEndian.Uint16(request[4:]))
	if key == kmsg.Produce {
		r.produces.Add(1)
	}
	if key == kmsg.Metadata {
		r.metadata.Add(1)
	}
	if r.uplink != nil {
		r.uplink.transmit(len(request))
	}
	time.Sleep(r.latency / 2)
	_, _ = broker.Write(request)
	response = nextFrame(broker)
	time.Sleep(r.latency / 2)
	if fault := r.fault.Load(); response != nil && key == kmsg.Produce && fault != nil {
		return r.apply(*fault, request, response)
	}
	return response
}

func (r *relay) apply(fault produceFault, request, response []byte) []byte {
	const version, clientIDAt, responseHeader = 8, 12, 8
	req := &kmsg.ProduceRequest{Version: version}
	resp := &kmsg.ProduceResponse{Version: version}
	assert.NoError(r.t, req.ReadFrom(request[clientIDAt+2+binary.BigEndian.Uint16(request[clientIDAt:]):]))
	assert.NoError(r.t, resp.ReadFrom(response[responseHeader:]))
	held, lost := fault(req, resp)
	time.Sleep(held)
	if lost {
		return nil
	}
	response = resp.AppendTo(response[:responseHeader])
	binary.BigEndian.PutUint32(response, uint32(len(response)-4))
	return response
}

// uplink is a link that all connections share.
type uplink struct {
	bytesPerSecond int

	mu   sync.Mutex
	free time.Time // when the queued bytes have been sent
}

func (l *uplink) transmit(bytes int) {
	l.mu.Lock()
	queued := max(time.Until(l.free), 0)
	delay := queued + time.Duration(bytes)*time.Second/time.Duration(l.bytesPerSecond)
	l.free = time.Now().Add(delay)
	l.mu.Unlock()
	time.Sleep(delay)
}

func nextFrame(r io.Reader) []byte {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	if _, err := io.ReadFull(r, frame[4:]); err != nil {
		return nil
	}
	return frame
}

// slowFollowers delays the replication of the first partitions. The broker responds at the request's timeout at the latest.
func slowFollowers(partitions int32, lag time.Duration) produceFault {
	return func(req *kmsg.ProduceRequest, resp *kmsg.ProduceResponse) (held time.Duration, _ bool) {
		for _, topic := range resp.Topics {
			for i, p := range topic.Partitions {
				if p.Partition >= partitions || p.ErrorCode != 0 {
					continue
				}
				held = min(lag, time.Duration(req.TimeoutMillis)*time.Millisecond)
				if held < lag {
					topic.Partitions[i].ErrorCode = kerr.RequestTimedOut.Code
				}
			}
		}
		return held, false
	}
}
