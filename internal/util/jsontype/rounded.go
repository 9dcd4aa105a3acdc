package jsontype

import (
	"bytes"
	"encoding/json"
	"strings"
)

// exactDigits is the length up to which a float64 holds every integer exactly.
const exactDigits = 15

// longIntegers returns the digits of the integers in JSON that a float64 may not hold exactly. It also returns those that
// look like one within a string. A regular expression would take several times as long as decoding the JSON.
func longIntegers(encoded []byte) (found []string) {
	for start := 0; start < len(encoded); {
		end := start
		for end < len(encoded) && '0' <= encoded[end] && encoded[end] <= '9' {
			end++
		}
		if end-start > exactDigits && mayPrecedeValue(bytes.TrimSuffix(encoded[:start], []byte("-"))) {
			found = append(found, string(encoded[start:end]))
		}
		start = end + 1
	}
	return found
}

func mayPrecedeValue(text []byte) bool {
	return len(text) == 0 || strings.IndexByte(" \t\n\f\r:,[", text[len(text)-1]) >= 0
}

// RoundedInteger returns an integer, such as a charge's ID, that decoding into an interface has
// rounded. It returns "" if there is none, or if the values cannot be compared.
func RoundedInteger[T any](encoded []byte, decoded *T) string {
	if len(longIntegers(encoded)) == 0 {
		return ""
	}
	exact, err := Reencode[T](encoded)
	if err != nil {
		return ""
	}
	actual, err := json.Marshal(decoded)
	if err != nil {
		return ""
	}
	got := longIntegers(actual)
	for i, want := range longIntegers(exact) {
		if i >= len(got) || got[i] != want {
			return want
		}
	}
	return ""
}

// Reencode decodes JSON into a T and encodes it again. Numbers in interfaces stay as written.
func Reencode[T any](encoded []byte) ([]byte, error) {
	var v T
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(&v); err != nil {
		return nil, err
	}
	return json.Marshal(&v)
}
