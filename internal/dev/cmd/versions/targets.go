//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// target is one version of one server.
type target struct {
	name     string
	install  installer // nil if start installs or finds the server
	start    starter
	packages []string // directories
	tests    string   // a pattern; empty means all
	tags     []string // build tags for packages
	// clusterTests is a pattern for further tests in test/cluster. Empty means none.
	clusterTests string
}

// starter starts a server below dir, and points the environment at it.
type starter func(ctx context.Context, dir string) (version string, stop func() error, err error)

func targets() []target {
	database := append(databasePackages(), "consumer/consumertest", "test/size")
	return []target{
		{name: "postgresql-13", install: conda("postgresql=13"), start: startPostgreSQL, packages: database},
		{name: "postgresql-18", install: conda("postgresql=18"), start: startPostgreSQL, packages: database},
		{
			name: "pgbouncer-1.25", start: findPgBouncer("1.25"),
			packages: append([]string{"test/e2e"}, database...), tests: "PgBouncer", tags: []string{"versions"},
		},
		{
			name: "rabbitmq-4.2", install: conda("rabbitmq-server=4.2"), start: startRabbitMQ,
			packages: []string{"brokers/rabbitmq"}, clusterTests: "RabbitMQ|MergedQueues",
		},
		{name: "kafka-3.9", start: startKafka3, packages: []string{"brokers/kafka", "test/interop/kfake"}},
	}
}

// databasePackages returns the packages at the top of the root module whose tests use PostgreSQL.
func databasePackages() (dirs []string) {
	var files []string
	for _, pattern := range []string{"*", "*box/internal/*", "test/*box"} {
		matches, _ := filepath.Glob(pattern + "/*_test.go") // the patterns are well formed
		files = append(files, matches...)
	}
	uses := regexp.MustCompile(`internal/dev/testutil/pgtest"|servers\.DatabaseURL`)
	for _, file := range files {
		dir := filepath.Dir(file)
		if text, err := os.ReadFile(file); err == nil && uses.Match(text) && !isModule(dir) {
			dirs = append(dirs, dir)
		}
	}
	return slices.Compact(dirs)
}

func isModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// test installs and starts the server and runs the tests. Private servers use the same version.
// An error means that the tests could not be run.
func (t target) test(ctx context.Context, pattern string) (r result, err error) {
	defer restoreEnvironment(os.Environ())
	if t.install != nil {
		prefix, err := installOnce(ctx, t.name, t.install)
		if err != nil {
			return r, err
		}
		bin := filepath.Join(prefix, "bin")
		setenv(servers.ProgramsVariable, bin)
		setenv("PATH", bin+":"+os.Getenv("PATH")) // RabbitMQ finds its Erlang there
	}
	dir, err := os.MkdirTemp("", "ackafter-"+t.name)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	version, stop, err := t.start(ctx, dir)
	if stop != nil {
		defer func() { err = errors.Join(err, stop()) }()
	}
	if err != nil {
		return r, err
	}
	if _, want, _ := strings.Cut(t.name, "-"); !strings.HasPrefix(version, want+".") {
		return r, fmt.Errorf("the server has the version %q", version)
	}
	r.version = version
	err = r.goTest(ctx, t.packages, cmp.Or(pattern, t.tests), t.tags...)
	if err == nil && t.clusterTests != "" {
		err = r.goTest(ctx, []string{"test/cluster"}, cmp.Or(pattern, t.clusterTests), "cluster")
	}
	return r, err
}

func startPostgreSQL(ctx context.Context, dir string) (string, func() error, error) {
	server, err := servers.StartPostgreSQL(ctx, dir, servers.PostgreSQLConfig{Settings: map[string]string{"max_connections": "400"}})
	if err != nil {
		return "", nil, err
	}
	setenv("DATABASE_URL", server.URL())
	version, err := programVersion(ctx, "postgres")
	return version, server.Close, err
}

func startRabbitMQ(ctx context.Context, dir string) (string, func() error, error) {
	server, err := servers.StartRabbitMQ(ctx, dir, servers.RabbitMQConfig{})
	if err != nil {
		return "", nil, err
	}
	setenv("AMQP_URL", server.URL())
	conn, err := amqp.Dial(server.URL())
	if err != nil {
		return "", server.Close, err
	}
	return fmt.Sprint(conn.Properties["version"]), server.Close, conn.Close()
}

func startKafka3(ctx context.Context, dir string) (string, func() error, error) {
	setenv(servers.KafkaVersionVariable, "3.9.1")
	server, err := servers.StartKafka(ctx, dir, servers.KafkaConfig{})
	if err != nil {
		return "", nil, err
	}
	setenv("KAFKA_BROKERS", server.URL())
	return servers.KafkaVersion(), server.Close, nil
}

func programVersion(ctx context.Context, name string) (string, error) {
	path, err := servers.Binary(name)
	if err != nil {
		return "", err
	}
	text, err := output(ctx, ".", path, "--version")
	return regexp.MustCompile(`\d+(\.\d+)+`).FindString(text), err
}

func setenv(name, value string) { _ = os.Setenv(name, value) } // fails only for malformed names

func restoreEnvironment(variables []string) {
	os.Clearenv()
	for _, v := range variables {
		name, value, _ := strings.Cut(v, "=")
		setenv(name, value)
	}
}
