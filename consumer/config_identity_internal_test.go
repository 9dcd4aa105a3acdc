package consumer

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Guarantee: B12.
func TestOwnKeyFunctionIsRecognized(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	defaults := Config[any]{Logger: slog.New(slog.NewTextHandler(&log, nil))}.WithIDAndKey()
	require.False(t, Config[any]{}.hasKeyFunction())
	require.False(t, defaults.hasKeyFunction())
	require.False(t, defaults.WithIDAndKey().hasKeyFunction())
	require.False(t, Config[any]{Unordered: true}.WithIDAndKey().hasKeyFunction())
	require.Empty(t, log.String(), "no message has lacked a key")

	topic := func(m *Message) []byte { return []byte(m.Topic) }
	either := func(first, second func(*Message) []byte) func(*Message) []byte {
		return func(m *Message) []byte {
			if key := first(m); len(key) > 0 {
				return key
			}
			return second(m)
		}
	}
	for name, key := range map[string]func(*Message) []byte{
		"instead of the default": topic,
		"before the default":     either(topic, defaults.Key),
		"after the default":      either(defaults.Key, topic),
		"must not be called":     func(*Message) []byte { t.Error("Key was called without a message"); return nil },
		"one key for all":        func(*Message) []byte { return []byte("all") },
	} {
		configured := defaults
		configured.Key = key
		require.True(t, configured.hasKeyFunction(), name)
		require.True(t, Config[any]{Key: key}.WithIDAndKey().hasKeyFunction(), name)
	}
}
