package grpckeys_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/grpckeys"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDocumentedDiff(t *testing.T) {
	exampletest.RequireDiffSides(t, "README.md", "Idempotency keys in gRPC", "before_test.go", "after_test.go")
}

const pay = "/shop.Shop/Pay"

// server serves pay on loopback. The request's value selects what the handler does after its insert.
type server struct {
	t     *testing.T
	db    *pgtest.DB
	conn  *grpc.ClientConn
	keyed grpc.UnaryServerInterceptor

	afterCommit atomic.Int32                    // calls of the handlers' functions
	captured    atomic.Pointer[context.Context] // of the latest handler
	capturedErr error                           // what a function expects of that context
}

func newServer(t *testing.T, cfg grpckeys.Config) *server {
	t.Parallel()
	s := &server{t: t, db: pgtest.New(t)}
	s.db.MustExec(t, `create table %s.payments (id serial, payee text)`)
	keys, err := idempotency.New(s.db.Pool, idempotency.Config{Schema: s.db.Schema, DatabaseTimeout: time.Minute,
		Commit: func(status int) bool { return status == 412 }, Keep: func(status int) bool { return status >= 500 }})
	require.NoError(t, err)
	cfg.Methods = []string{pay}
	cfg.Tenant = func(ctx context.Context) string { return cmp.Or(metadata.ValueFromIncomingContext(ctx, "user")...) }
	s.keyed = grpckeys.UnaryServerInterceptor(keys, cfg)
	g := grpc.NewServer(grpc.UnaryInterceptor(s.keyed))
	handler := func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		r := new(PayRequest)
		assert.NoError(t, decode(r))
		method, _ := grpc.Method(ctx)
		return intercept(ctx, r, &grpc.UnaryServerInfo{FullMethod: method}, s.handle)
	}
	g.RegisterService(&grpc.ServiceDesc{ServiceName: "shop.Shop", Methods: []grpc.MethodDesc{
		{MethodName: "Pay", Handler: handler}, {MethodName: "Get", Handler: handler},
	}}, nil)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = g.Serve(listener) }()
	t.Cleanup(g.Stop)
	s.conn, err = grpc.NewClient("passthrough:///"+listener.Addr().String(), grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.conn.Close() })
	return s
}

func (s *server) handle(ctx context.Context, request any) (any, error) {
	keyed, payee, receipt := idempotency.FromContext(ctx), request.(*PayRequest).Value, new(Receipt)
	if keyed == nil {
		return receipt, nil
	}
	s.captured.Store(&ctx)
	err := errors.Join(
		keyed.Tx.QueryRow(ctx, s.db.SQL(`insert into %s.payments (payee) values ($1) returning id`), payee).Scan(&receipt.Value),
		inbox.AfterCommit(ctx, func(own context.Context) {
			assert.NoError(s.t, s.db.Ping(own))
			assert.ErrorIs(s.t, s.db.Ping(ctx), s.capturedErr)
			s.afterCommit.Add(1)
		}),
		grpc.SendHeader(ctx, metadata.Pairs("fee-bin", "\x00\xff")),
		grpc.SetTrailer(ctx, metadata.Pairs("cost", "1", "session-token", "secret")))
	switch payee {
	case "declined":
		declined, _ := status.New(codes.FailedPrecondition, "declined").WithDetails(receipt)
		err = declined.Err()
	case "nobody":
		err = status.Error(codes.NotFound, "no such account")
	case "timeout":
		err = fmt.Errorf("provider: %w", context.DeadlineExceeded)
	case "panic":
		panic("a bug")
	case "canceled":
		err = context.Canceled
	case "ignored error":
		_, _ = keyed.Tx.Exec(ctx, "select 1/0")
	case "deadlock":
		_, err = keyed.Tx.Exec(ctx, `do $$ begin raise deadlock_detected; end $$`)
	}
	return receipt, err
}

type reply struct {
	id              int64
	status          *status.Status
	header, trailer metadata.MD
}

func (s *server) pay(user, payee string, keys ...string) (r reply) {
	ctx := metadata.NewOutgoingContext(s.t.Context(), metadata.MD{"user": {user}, "idempotency-key": keys})
	var receipt Receipt
	r.status = status.Convert(s.conn.Invoke(ctx, pay, &PayRequest{Value: payee}, &receipt, grpc.Header(&r.header), grpc.Trailer(&r.trailer)))
	r.id = receipt.Value
	return r
}

func TestReplay(t *testing.T) {
	s := newServer(t, grpckeys.Config{})
	for payee, code := range map[string]codes.Code{"bob": codes.OK, "declined": codes.FailedPrecondition,
		"timeout": codes.DeadlineExceeded, "canceled": codes.Canceled} {
		first, retry := s.pay("alice", payee, payee), s.pay("alice", payee, payee)
		require.Equal(t, code, first.status.Code())
		require.ErrorIs(t, (*s.captured.Load()).Err(), context.Canceled, payee)
		require.True(t, proto.Equal(first.status.Proto(), retry.status.Proto()))
		require.Equal(t, first.id, retry.id)
		require.Equal(t, []string{"\x00\xff"}, first.header["fee-bin"])
		require.Equal(t, metadata.Join(first.header, metadata.Pairs("idempotent-replayed", "true")), retry.header)
		require.Equal(t, first.trailer, metadata.Join(retry.trailer, metadata.Pairs("session-token", "secret")))
	}
	require.Equal(t, codes.InvalidArgument, s.pay("alice", "carol", "bob").status.Code())
	require.Equal(t, 2, s.db.Int(t, `select count(*) from %s.payments`))
	require.EqualValues(t, 2, s.afterCommit.Load())
}

func TestErrorsRollBack(t *testing.T) {
	s := newServer(t, grpckeys.Config{})
	for payee, code := range map[string]codes.Code{"nobody": codes.NotFound, "ignored error": codes.Internal, "deadlock": codes.Unavailable} {
		require.Equal(t, code, s.pay("alice", payee, "k").status.Code(), payee)
		require.ErrorIs(t, (*s.captured.Load()).Err(), context.Canceled, payee)
	}
	require.Equal(t, codes.Unauthenticated, s.pay("", "bob", "k").status.Code())
	require.Equal(t, codes.InvalidArgument, s.pay("alice", "bob").status.Code())
	require.Equal(t, codes.InvalidArgument, s.pay("alice", "bob", "k", "l").status.Code())
	require.NoError(t, s.conn.Invoke(t.Context(), "/shop.Shop/Get", &PayRequest{}, &Receipt{}))
	require.Zero(t, s.db.Int(t, `select count(*) from %s.payments`))
	require.Zero(t, s.afterCommit.Load())
}

func TestOptionalKeyFromAField(t *testing.T) {
	s := newServer(t, grpckeys.Config{OptionalKey: true, Key: func(_ context.Context, r proto.Message) string { return r.(*PayRequest).Value }})
	var ids []int64
	for _, payee := range []string{"bob", "bob", "", ""} {
		ids = append(ids, s.pay("alice", payee).id)
	}
	require.Equal(t, []int64{1, 1, 2, 3}, ids)
}

func recovery(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (_ any, err error) {
	defer func() {
		if recover() != nil {
			err = status.Error(codes.Internal, "recovered")
		}
	}()
	return next(ctx, request)
}

func deadline(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return next(ctx, request)
}

func TestInterceptorsInEveryOrder(t *testing.T) {
	s := newServer(t, grpckeys.Config{})
	interceptors := map[rune]grpc.UnaryServerInterceptor{'k': s.keyed, 'r': recovery, 'd': deadline}
	for _, order := range []string{"krd", "kdr", "rkd", "rdk", "dkr", "drk"} {
		s.capturedErr = nil
		if strings.Index(order, "d") > strings.Index(order, "k") { // the inner interceptor cancels its context before the commit
			s.capturedErr = context.Canceled
		}
		call := grpc.UnaryHandler(s.handle)
		for _, name := range slices.Backward([]rune(order)) {
			next := call
			call = func(ctx context.Context, request any) (any, error) {
				return interceptors[name](ctx, request, &grpc.UnaryServerInfo{FullMethod: pay}, next)
			}
		}
		for payee, want := range map[string]struct {
			code codes.Code
			rows int
		}{
			"bob": {codes.OK, 1}, "declined": {codes.FailedPrecondition, 1}, "nobody": {codes.NotFound, 0},
			"panic": {codes.Internal, 0}, "ignored error": {codes.Internal, 0}, "deadlock": {codes.Unavailable, 0},
		} {
			s.db.MustExec(t, `delete from %s.payments`)
			ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("user", order, "idempotency-key", payee))
			for range 2 {
				_, err := call(ctx, &PayRequest{Value: payee})
				assert.Equal(t, want.code, status.Code(err), "%s: %s", order, payee)
			}
			assert.Equal(t, want.rows, s.db.Int(t, `select count(*) from %s.payments`), "%s: %s", order, payee)
		}
	}
}
