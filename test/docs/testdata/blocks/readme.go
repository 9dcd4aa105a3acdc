// Package blocks has the Go blocks of README.md.
package blocks

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
)

func kafkaSource() consumer.Source {
	source := kafka.Group(strings.Split(os.Getenv("KAFKA_BROKERS"), ","), "billing", "payments")
	return source
}

type payment struct{ Account, Cents int64 }

var book func(context.Context, pgx.Tx, payment) error

func TestBook(t *testing.T) {
	consumertest.Run(t, consumertest.Case{
		Setup:    `create table accounts (id bigint primary key, balance bigint not null); insert into accounts values (7, 0)`,
		Handler:  consumer.JSON(book),
		Messages: consumertest.JSON(payment{7, 250}, payment{7, 100}),
		Strict:   true,
	})
}
