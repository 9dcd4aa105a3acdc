package pubsub

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
)

// relay forwards gRPC calls to the emulator, and closes a stream properly when its client disappears. The
// emulator would keep leasing messages to the streams of a killed worker, so a live worker would wait for
// an unbounded number of leases.
type relay struct {
	address  string
	emulator *grpc.ClientConn
	calls    atomic.Int32 // those that the emulator has not ended
	running  sync.WaitGroup
}

func startRelay(t *testing.T, target string) *relay {
	conn, err := grpc.NewClient("passthrough:///"+target, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	r := &relay{address: listener.Addr().String(), emulator: conn}
	front := grpc.NewServer(grpc.UnknownServiceHandler(r.forward), grpc.WaitForHandlers(true))
	r.running.Go(func() { _ = front.Serve(listener) })
	t.Cleanup(func() {
		_ = conn.Close()
		front.Stop()
		r.running.Wait()
	})
	return r
}

// forward relays one call. An Empty keeps the fields that it does not know, so it can carry any message.
func (r *relay) forward(_ any, client grpc.ServerStream) error {
	r.calls.Add(1)
	defer r.calls.Add(-1)
	method, _ := grpc.MethodFromServerStream(client)
	upstream, err := r.emulator.NewStream(context.WithoutCancel(client.Context()), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	r.running.Go(func() {
		for {
			var request emptypb.Empty
			if err := client.RecvMsg(&request); err != nil {
				_ = upstream.CloseSend()
				return
			}
			_ = upstream.SendMsg(&request) // RecvMsg reports a failure
		}
	})
	for {
		var response emptypb.Empty
		err := upstream.RecvMsg(&response)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		_ = client.SendMsg(&response) // the client may be dead
	}
}
