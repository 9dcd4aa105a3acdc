package jsontype

import (
	"bytes"
	"encoding/json"
	"regexp"
)

// longInteger matches the integers in JSON that a float64 may not hold exactly.
var longInteger = regexp.MustCompile(`(?:^|[\s:,\[])-?(\d{16,})`)

// RoundedInteger returns an integer, such as a charge's ID, that decoding into an interface has
// rounded. It returns "" if there is none, or if the values cannot be compared.
func RoundedInteger[T any](encoded []byte, decoded *T) string {
	if !longInteger.Match(encoded) {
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
	got := longInteger.FindAllSubmatch(actual, -1)
	for i, want := range longInteger.FindAllSubmatch(exact, -1) {
		if i >= len(got) || !bytes.Equal(got[i][1], want[1]) {
			return string(want[1])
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
