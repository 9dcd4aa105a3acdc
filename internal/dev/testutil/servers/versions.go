package servers

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

// Versions returns a text that changes with the version of a shared server, or of an installed program that tests start.
// It has a server's address too, unless that server is temporary. It fails if a shared server does not respond.
func Versions(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var lines []string
	for variable, versionAt := range map[string]func(context.Context, string) (string, error){
		"DATABASE_URL": postgreSQLVersion, "AMQP_URL": rabbitMQVersion, "KAFKA_BROKERS": kafkaProtocol,
	} {
		address, err := checkout.Lookup(variable)
		if err != nil {
			continue // its tests are skipped
		}
		version, err := versionAt(ctx, address)
		if err != nil {
			return "", fmt.Errorf("read the version of the server in %s: %w", variable, err)
		}
		if checkout.IsTemporary(variable) {
			address = ""
		}
		lines = append(lines, fmt.Sprintln(variable, address, version))
	}
	for _, name := range slices.AppendSeq([]string{"chromium", "prometheus", "promtool", "bash", "zsh", "fish"}, maps.Keys(programs())) {
		path, _ := Binary(name) // empty if the program is missing
		if info, err := os.Stat(path); err == nil {
			lines = append(lines, fmt.Sprintln(path, info.Size(), info.ModTime().UnixNano()))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, ""), nil
}

func postgreSQLVersion(ctx context.Context, url string) (string, error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return "", err
	}
	return conn.PgConn().ParameterStatus("server_version"), conn.Close(ctx)
}

func rabbitMQVersion(_ context.Context, url string) (string, error) {
	conn, err := amqp.Dial(url) // has a timeout of its own
	if err != nil {
		return "", err
	}
	return fmt.Sprint(conn.Properties["version"]), conn.Close()
}

// kafkaProtocol returns the versions of the broker's requests, because Kafka does not tell its release.
func kafkaProtocol(ctx context.Context, brokers string) (versions string, err error) {
	err = withKafkaClient(ctx, brokers, func(ctx context.Context, client *kafka.Client) error {
		response, err := client.ApiVersions(ctx, &kafka.ApiVersionsRequest{})
		if err != nil {
			return err
		}
		versions = fmt.Sprint(response.ApiKeys)
		return response.Error
	})
	return versions, err
}
