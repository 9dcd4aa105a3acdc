package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// A check that ignored such a --group would pass without having read any offset.
func TestCheckRejectsAnUnusableGroup(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.requireOutput(2, "check --group billing", "--group requires --topic")
	s.requireOutput(2, "check --topic orders --group=", "not empty")
	s.requireOutput(2, "check --topic orders --group billing --group stock", "given once")
	s.requireOutput(0, "check --help", "--group name")
	s.requireOutput(0, "__complete check --gr", "--group")
}

func TestCheckNamesPartitionsWithoutAnOffset(t *testing.T) {
	s := newShell(t, pgtest.New)
	topic := kafkatest.New(t, kafkatest.Brokers(t), 8)
	s.env["KAFKA_BROKERS"] = strings.Join(topic.Brokers, ",")
	topic.Commit(0, 0)
	topic.Send(3, "history")
	topic.Send(7, "history")
	output := s.run(3, "check --topic", topic.Name, "--group", topic.Group)
	require.Regexp(t, "problem +offsets .* --topic "+topic.Name+":3,7\n", output)
}
