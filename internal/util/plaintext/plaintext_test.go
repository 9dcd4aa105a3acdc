package plaintext

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func TestOrdinaryTextIsUnchanged(t *testing.T) {
	const text = `Grüße, "注文" a-b \ 👩` + "\u200d💻"
	require.Equal(t, text, Cell(text))
	require.Equal(t, "Grü…", Short(text, 3))
	require.Equal(t, "a\n\tb", Block("a\n\tb"))
	require.Equal(t, "[\n  1.10,\n  9007199254740993\n]", Indent([]byte("[1.10,9007199254740993]")))
}

func FuzzEscaping(f *testing.F) {
	for _, seed := range []string{"\x1b[2J", "\u009b\x7f", "\xff\u202e", "=1", "\t=1", " -1", `a;"@b`, "\r\n+1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		require.True(t, utf8.ValidString(Line(s)))
		require.False(t, strings.ContainsFunc(Line(s), needsEscape))
		require.NotRegexp(t, `(^|;)[\s"]*[-=+@]`, Cell(s))

		var out bytes.Buffer
		var back string
		require.NoError(t, json.NewEncoder(JSONWriter{&out}).Encode(s))
		require.False(t, strings.ContainsFunc(strings.TrimSuffix(out.String(), "\n"), needsEscape))
		require.NoError(t, json.Unmarshal(out.Bytes(), &back))
		require.Equal(t, string([]rune(s)), back)
	})
}

func FuzzUnescape(f *testing.F) {
	f.Add("a\tb\x00\xff\u202e größe")
	f.Fuzz(func(t *testing.T, s string) {
		unescaped := Unescape(Line(s))
		if !strings.Contains(s, `\`) && unescaped != s {
			t.Errorf("%q becomes %q", s, unescaped)
		}
	})
}
