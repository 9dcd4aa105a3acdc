// Package jsonbytes encodes arbitrary bytes as readable JSON that PostgreSQL can store.
package jsonbytes

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"
)

// String encodes as a JSON string if it is UTF-8 without NUL, and otherwise as {"base64": …}.
type String string

type encoded struct {
	Base64 []byte `json:"base64"`
}

// MarshalJSON implements json.Marshaler.
func (s String) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(s)) && !strings.Contains(string(s), "\x00") {
		return json.Marshal(string(s))
	}
	return json.Marshal(encoded{[]byte(s)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *String) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(data, []byte("{")) {
		return json.Unmarshal(data, (*string)(s))
	}
	var e encoded
	err := json.Unmarshal(data, &e)
	*s = String(e.Base64)
	return err
}
