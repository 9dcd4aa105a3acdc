package outboxrow_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
)

// A handler may forward the headers of a message that Debezium published with an encoded key.
func FuzzKeyIsPublishedAsWritten(f *testing.F) {
	for _, key := range []string{"", "abcd", "order/1", "\xab\x00"} {
		for _, forwarded := range []string{"", "hex", "other"} {
			f.Add(key, forwarded)
		}
	}
	f.Fuzz(func(t *testing.T, key, forwarded string) {
		tenant := consumer.Header{Key: "tenant", Value: []byte("a")}
		headers := consumer.Headers{tenant}
		if forwarded != "" {
			headers = consumer.Headers{{Key: "ackafter-key-encoding", Value: []byte(forwarded)}, tenant}
		}
		stored, storedHeaders := outboxrow.EncodeKey(key, headers)
		require.Equal(t, forwarded, headers.Get("ackafter-key-encoding"), "the caller's headers do not change")

		m := &consumer.Message{Key: []byte(stored), Headers: storedHeaders}
		outboxrow.DecodeKey(m)
		require.Equal(t, key, string(m.Key))
		require.Equal(t, consumer.Headers{tenant}, m.Headers)
	})
}
