package drill

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

// Values of Config.Embed.
const (
	EmbedApp  = "app"  // an ackafter.App with its defaults
	EmbedOnce = "once" // the loop calls inbox.Once in its own transaction
	EmbedPush = "push" // the loop passes messages to a runner through package push
)

// runLoop is a user's loop: it receives up to limit messages, processes them and acknowledges them.
// The source serves only as the broker's client.
func runLoop(ctx context.Context, source consumer.Source, limit int, process func(context.Context, ...*consumer.Message) error) error {
	return source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
		for {
			ms, err := s.Next(ctx, limit)
			if err != nil {
				return nil // the stream has ended
			}
			switch err := process(ctx, ms...); {
			case err == nil:
				_ = s.Ack(context.WithoutCancel(ctx), ms...) // a failure only causes duplicates
			case ctx.Err() != nil:
				return nil
			default:
				return err
			}
		}
	})
}

func pushSource(c workerConfig, fp *failpoint) consumer.Source {
	return push.New(push.Config{System: c.Broker, Loop: func(ctx context.Context, src *push.Source) error {
		return runLoop(ctx, fp, handlers*max(c.Batch.Max, 1), src.Deliver)
	}})
}

func runOnce(ctx context.Context, c workerConfig, fp *failpoint, pool *pgxpool.Pool) error {
	book := consumer.JSON(ledger{c.Name}.handler(false))
	return runLoop(ctx, fp, 1, func(ctx context.Context, ms ...*consumer.Message) error {
		id, err := fp.messageID(ms[0])
		if err != nil {
			return err
		}
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			verdict, err := inbox.Once(ctx, tx, inbox.Delivery{Subscriber: subscriber, ID: id, Body: ms[0].Body, Schema: c.Name})
			if err != nil || verdict == consumer.Duplicate {
				return err
			}
			return book.Handle(ctx, tx, ms[0])
		})
	})
}
