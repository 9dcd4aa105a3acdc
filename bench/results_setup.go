package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// setup says when and on what a heat was measured.
type setup struct {
	Date     string   `json:"date"`
	Commit   string   `json:"commit"`
	Machine  string   `json:"machine"`
	Versions []string `json:"versions"`
}

func describeSetup(ctx context.Context, db *database, heats []heat, commit string) (setup, error) {
	s := setup{
		Date:    time.Now().Format(time.DateOnly),
		Commit:  commit,
		Machine: fmt.Sprintf("%d cores (%s)", runtime.NumCPU(), processor()),
	}
	var postgres string
	err := db.pool.QueryRow(ctx, `select format('PostgreSQL %s (fsync %s)',
		split_part(current_setting('server_version'), ' ', 1), current_setting('fsync'))`).Scan(&postgres)
	if err != nil {
		return s, err
	}
	s.Versions = []string{runtime.Version(), postgres}
	for _, name := range bothBrokers() {
		if !slices.ContainsFunc(heats, func(h heat) bool { return h.broker == name }) {
			continue
		}
		b, err := openBroker(name)
		if err != nil {
			return s, err
		}
		version, err := b.version(ctx)
		if err != nil {
			return s, err
		}
		s.Versions = append(s.Versions, version)
	}
	s.Versions = append(s.Versions, libraries()...)
	return s, nil
}

// processor returns the CPU model from /proc.
func processor() string {
	data, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(data)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "unknown"
}

// loadAverage returns the load of the last minute from /proc, or zero.
func loadAverage() (load float64) {
	data, _ := os.ReadFile("/proc/loadavg")
	_, _ = fmt.Sscan(string(data), &load)
	return load
}

// libraries returns the versions of the compared libraries and of the clients.
func libraries() []string {
	info, _ := debug.ReadBuildInfo()
	var all []string
	for _, name := range []string{
		"pgx/v5", "amqp091-go", "kafka-go", "watermill", "watermill-amqp/v3", "watermill-kafka/v3", "river", "dbos-transact-golang",
	} {
		for _, d := range info.Deps {
			if strings.HasSuffix(d.Path, "/"+name) {
				short, _, _ := strings.Cut(name, "/")
				all = append(all, short+" "+d.Version)
			}
		}
	}
	return all
}
