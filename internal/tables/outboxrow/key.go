package outboxrow

import (
	"encoding/hex"
	"slices"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

// keyEncodingHeader marks a row whose key is hexadecimal. It is stored, and must not change.
const keyEncodingHeader = "ackafter-key-encoding"

func isKeyEncoding(h consumer.Header) bool { return h.Key == keyEncodingHeader }

// EncodeKey returns the stored form of a key and its event's headers. The column is text, so a
// binary key is encoded. Lanes are computed from the stored form, on which all releases agree.
func EncodeKey(key string, headers consumer.Headers) (string, consumer.Headers) {
	if slices.ContainsFunc(headers, isKeyEncoding) { // forwarded from another event, so it does not describe this key
		headers = slices.DeleteFunc(slices.Clone(headers), isKeyEncoding)
	}
	if pgtext.Valid(key) {
		return key, headers
	}
	return hex.EncodeToString([]byte(key)), append(slices.Clip(headers), consumer.Header{Key: keyEncodingHeader, Value: []byte("hex")})
}

// DecodeKey reverses [EncodeKey] in m.
func DecodeKey(m *consumer.Message) {
	if m.Headers.Get(keyEncodingHeader) != "hex" {
		return
	}
	if key, err := hex.AppendDecode(nil, m.Key); err == nil {
		m.Key = key
		m.Headers = slices.DeleteFunc(m.Headers, isKeyEncoding)
	}
}
