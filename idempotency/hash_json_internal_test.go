package idempotency

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const maxJSONDepth = 10000 // of encoding/json

func nested(opening, closing string, depth int) string {
	return strings.Repeat(opening, depth) + "0" + strings.Repeat(closing, depth)
}

type jsonShape struct {
	name string
	body []byte
}

// jsonShapes returns ordinary and hostile bodies of about the given size.
func jsonShapes(size int) []jsonShape {
	list := func(opening, element, closing string) []byte {
		return []byte(opening + strings.Repeat(element+",", max(0, size/(len(element)+1)-1)) + element + closing)
	}
	keys := []byte(`{"":0`)
	for i := 0; len(keys) < size; i++ {
		keys = fmt.Appendf(keys, `,"%x":0`, i*7919%size)
	}
	depth := min(size/5, maxJSONDepth-1)
	return []jsonShape{
		{"order", list(`{"id":"o-1","items":[`, `{"sku":"A-1042","name":"Desk lamp","price":{"cents":1999,"currency":"EUR"}}`, `]}`)},
		{"time series", list(`[`, `{"t":17,"v":2}`, `]`)},
		{"numbers", list(`{"a":[`, `0`, `]}`)},
		{"long string", list(`{"a":{"b":"`, `text`, `"}}`)},
		{"escaped text", list(`{"a":{"b":"`, `\u65e5\u672c\u8a9e`, `"}}`)},
		{"quoted JSON", list(`{"a":"`, `{\"sku\":\"A-1042\",\"cents\":1999}`, `"}`)},
		{"backslashes", []byte(`{"a":"` + strings.Repeat(`\\`, size/2) + `"}`)},
		{"escaped strings", list(`[`, `"\n"`, `]`)},
		{"empty objects", list(`{"a":[`, `{}`, `]}`)},
		{"many keys", append(keys, '}')},
		{"duplicate keys", list(`{`, `"":0`, `}`)},
		{"short nests", list(`[`, nested(`{"":`, `}`, longObjectBytes/5), `]`)},
		{"deep objects", list(`[`, nested(`{"":`, `}`, depth), `]`)},
		{"deep arrays", list(`[`, nested(`[`, `]`, depth), `]`)},
		{"deep mixture", list(`[`, nested(`{"":[`, `]}`, depth/2), `]`)},
	}
}

// The test is not parallel, because it counts the allocations of the process.
func TestHashingJSONTakesLittleMemory(t *testing.T) {
	for _, shape := range jsonShapes(64 << 10) {
		want := canonical(nil).referenceBody(shape.body)
		got := make(canonical, 0, len(want))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got = got.body(shape.body, "")
		runtime.ReadMemStats(&after)
		assert.True(t, bytes.Equal(want, got), shape.name)
		assert.Less(t, int(after.TotalAlloc-before.TotalAlloc), 30*len(shape.body), shape.name)
	}
}

func TestALongObjectIsSkippedWithoutReadingItAgain(t *testing.T) {
	t.Parallel()
	body := nested(`{"":`, `}`, 100)
	text, ok := parseJSON([]byte(body))
	require.True(t, ok)
	require.Equal(t, len(body), text.end(0))
	text.text = []byte(`{"":{}}`) // reading the inner object would now find another end
	require.Equal(t, len(body)-1, text.end(len(`{"":`)))
}

func TestTheHashIsUnchangedAtTheDepthLimit(t *testing.T) {
	t.Parallel()
	for _, depth := range []int{maxJSONDepth, maxJSONDepth + 1} {
		body := []byte(nested(`{"a":`, `}`, depth))
		require.Equal(t, canonical(nil).referenceBody(body).sum(), hashPayload(body), depth)
	}
}

func FuzzHash(f *testing.F) {
	f.Add([]byte(`{"b":[1e3,{"c":null}],"a":"<"}`))
	f.Add([]byte("\uFEFF\t" + `[ {"a" : 1 , "\u0061":[ -0.0E+1 ,true ], "":{ }} , "]\"}\\", {"\ud83d\ude00":false,"\uffff":[]}]`))
	f.Add([]byte("[1\r,2\n,3\t]"))
	for _, s := range []string{`\"\\\/\b\f\n\r\t\u0000é`, `\\\"`, `\ufffd`, `\ud800`, `\ud800\n`, `\ud800\u0041`, `\uDC00\uD800`, "\xff"} {
		f.Add([]byte(s))
	}
	for _, shape := range jsonShapes(2 * longObjectBytes) {
		f.Add(shape.body)
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		// Few random inputs are valid JSON, so each is also tried as a value and as a string.
		for _, format := range []string{`%s`, `{"b":%s,"a":0}`, `{"%s":1,"a":"%[1]s"}`} {
			body := fmt.Appendf(nil, format, input)
			require.Equal(t, string(canonical(nil).referenceBody(body)), string(canonical(nil).body(body, "")), "%q", body)
		}
	})
}

func BenchmarkHashJSON(b *testing.B) {
	for _, size := range []int{1 << 10, 1 << 20} {
		for _, shape := range jsonShapes(size) {
			b.Run(fmt.Sprintf("%s/%d/in place", shape.name, size), func(b *testing.B) {
				for b.Loop() {
					make(canonical, 0, size).body(shape.body, "").sum()
				}
			})
			b.Run(fmt.Sprintf("%s/%d/reference", shape.name, size), func(b *testing.B) {
				for b.Loop() {
					make(canonical, 0, size).referenceBody(shape.body).sum()
				}
			})
		}
	}
}
