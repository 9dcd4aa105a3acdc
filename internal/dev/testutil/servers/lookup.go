package servers

import (
	"strings"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

// DatabaseURL returns the address of the PostgreSQL server to use.
func DatabaseURL() (string, error) { return lookup(databaseVariable) }

// AMQPURL returns the address of the RabbitMQ server to use.
func AMQPURL() (string, error) { return lookup("AMQP_URL") }

// KafkaBrokers returns the addresses of the Kafka brokers to use.
func KafkaBrokers() ([]string, error) {
	brokers, err := lookup("KAFKA_BROKERS")
	return splitBrokers(brokers), err
}

// lookup returns the address of a shared server. If make test could not start it, the error says why.
func lookup(variable string) (string, error) {
	address, err := checkout.Lookup(variable)
	if reason := checkout.Missing(variable); err != nil && reason != "" {
		return "", missingServerError(reason)
	}
	return address, err
}

// missingServerError is the reason that a shared server could not be started.
type missingServerError string

func (e missingServerError) Error() string { return string(e) }
func (missingServerError) Unwrap() error   { return checkout.ErrNoServer }

// splitBrokers splits a comma-separated list of addresses.
func splitBrokers(brokers string) []string {
	return strings.FieldsFunc(brokers, func(r rune) bool { return r == ',' || r == ' ' })
}
