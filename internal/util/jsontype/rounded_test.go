package jsontype

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzLongIntegers(f *testing.F) {
	for _, seed := range []string{
		``, `123456789012345`, `1234567890123456`, `-1234567890123456`, `--1234567890123456`, `0.1234567890123456`,
		`{"a":1234567890123456,"b":"1234567890123456","c":[-12345678901234567, 1234567890123456.5e3]}`, "\n1234567890123456,",
	} {
		f.Add([]byte(seed))
	}
	definition := regexp.MustCompile(`(?:^|[\s:,\[])-?(\d{16,})`)
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var want []string
		for _, match := range definition.FindAllSubmatch(encoded, -1) {
			want = append(want, string(match[1]))
		}
		require.Equal(t, want, longIntegers(encoded))
	})
}
