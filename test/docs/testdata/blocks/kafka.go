// Package blocks has the Go blocks of docs/kafka.md.
package blocks

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go/sasl/scram"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
)

var book func(context.Context, pgx.Tx, struct{}) error

func _(ctx context.Context, app *ackafter.App) error {
	source := kafka.Group([]string{"kafka-1:9092", "kafka-2:9092"}, "billing", "payments")
	app.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: consumer.JSON(book)})
	return app.Run(ctx)
}

func _(password string, roots *x509.CertPool) error {
	mechanism, err := scram.Mechanism(scram.SHA512, "billing", password)
	if err != nil {
		return err
	}
	source, err := kafka.New(kafka.Config{
		Brokers: []string{"kafka-1:9093", "kafka-2:9093"}, Group: "billing", Topics: []string{"orders"},
		TLS:  &tls.Config{RootCAs: roots},
		SASL: mechanism,
	})
	_ = source
	return err
}

func _(brokers []string) (consumer.Source, error) {
	source, err := kafka.New(kafka.Config{Brokers: brokers, Group: "billing", Topics: []string{"payments"}, Start: kafka.StartLast})
	return source, err
}

func _(brokers []string) (consumer.Source, error) {
	source, err := kafka.New(kafka.Config{Brokers: brokers, Group: "billing", Topics: []string{"payments"}, OutOfRange: kafka.OutOfRangeFirst})
	return source, err
}
