package grpckeys

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const insertPayment = `insert into payments (payee) values ($1)`

// These stand for generated messages.
type (
	PayRequest = wrapperspb.StringValue
	Receipt    = wrapperspb.Int64Value
)

// Shop is the service of README.md, without idempotency keys.
type Shop struct {
	pool         *pgxpool.Pool
	authenticate grpc.UnaryServerInterceptor
}

func (s *Shop) Pay(ctx context.Context, r *PayRequest) (*Receipt, error) {
	_, err := s.pool.Exec(ctx, insertPayment, r.Value)
	return &Receipt{}, err
}

func (s *Shop) NewServer() (*grpc.Server, error) {
	return grpc.NewServer(grpc.ChainUnaryInterceptor(s.authenticate)), nil
}
