package rabbitmq

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/consumer"
)

// RabbitMQ itself does not let these through; other brokers may.
func TestRenderWhatJSONCannotExpress(t *testing.T) {
	for want, v := range map[string]any{
		"NaN":                       math.NaN(),
		"-Inf":                      float32(math.Inf(-1)),
		`["NaN"]`:                   []any{math.NaN()},
		`{"":"+Inf"}`:               amqp.Table{"": float32(math.Inf(1))},
		`["30828-09-14T02:48:05Z"]`: []any{time.Unix(910692730085, 0)},
		`["a\ufffdb"]`:              []any{"a\xffb"},
	} {
		if got := string(renderValue(v)); got != want {
			t.Errorf("%v: got %s, want %s", v, got, want)
		}
	}
}

// consumer.HeaderID stores a header's text. This is the text of earlier releases, built with Go 1.26.
func TestNestedHeaderIsTheSameWithEveryGo(t *testing.T) {
	header := amqp.Table{
		"b\xfe": []any{"\xff\ufffd\xef\xbf", `\ufffd`, "<\u2028\b\x00\x7f\"é", ""},
		"a":     []any{nil, true, int16(-1), []byte{0xff}, []byte(nil), amqp.Table(nil), []any(nil), 1e21},
	}
	want := `{"a":[null,true,-1,"/w==",null,{},[],1e+21],` +
		`"b\ufffd":["\ufffd` + "\ufffd" + `\ufffd\ufffd","\\ufffd","<\u2028\b\u0000` + "\x7f" + `\"é",""]}`
	if got := string(renderValue(header)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Any delivery can be converted to a message and then to a dead letter.
func FuzzDelivery(f *testing.F) {
	f.Add("id", "type", []byte("body"), []byte("\x01\x04text\x04more\x02\x03raw\x01\xff"))
	f.Add("", "", []byte{}, []byte("\x0b\x05table\x02\x03\x01a\x00\x04\x01b\x0c\x05array\x02\x05\x07\x08"))
	f.Add("\xff", "\x00", []byte(nil), []byte("\x09\x01d\xff\x7f\xff\xff\xff\x0a\x01t\x00\x7f\xff\xff\xff\xff\xff\xff\x06\x01f\x7f\xf0\x00\x00\x00\x00\x00\x01"))
	f.Fuzz(func(t *testing.T, id, typ string, body, headers []byte) {
		d := &amqp.Delivery{MessageId: id, Type: typ, Body: body, Headers: (&fields{headers}).table(3)}
		m := (&stream{}).message(d)
		if m.ID != id || m.Type != typ || !bytes.Equal(m.Body, body) || len(m.Headers) != len(d.Headers) {
			t.Errorf("%+v became %+v", d, m)
		}
		for i, h := range m.Headers {
			if i > 0 && m.Headers[i-1].Key >= h.Key {
				t.Errorf("%q stands behind %q", h.Key, m.Headers[i-1].Key)
			}
			checkRendered(t, d.Headers[h.Key], h.Value)
		}
		letter, err := deadLetterPublishing(consumer.Failure{Message: &m, Reason: consumer.ReasonFailed})
		if err != nil {
			t.Errorf("%+v cannot become a dead letter: %v", d, err)
		}
		for key := range d.Headers {
			if _, kept := letter.Headers[key]; !kept && key != "CC" && key != "BCC" {
				t.Errorf("the dead letter has no header %q", key)
			}
		}
	})
}

func checkRendered(t *testing.T, from any, text []byte) {
	t.Helper()
	switch v := from.(type) {
	case string:
		if string(text) != v {
			t.Errorf("%q became %q", v, text)
		}
	case []byte:
		if !bytes.Equal(text, v) {
			t.Errorf("%q became %q", v, text)
		}
	case amqp.Table, []any:
		if !json.Valid(text) {
			t.Errorf("%v became %q, which is no JSON", v, text)
		}
	default:
		if text == nil || from != nil && len(text) == 0 {
			t.Errorf("%v became %q", v, text)
		}
	}
}

// fields builds an AMQP table from fuzz input.
type fields struct{ rest []byte }

func (f *fields) take(n int) []byte {
	b := make([]byte, n)
	f.rest = f.rest[copy(b, f.rest):]
	return b
}

func (f *fields) text() string { return string(f.take(min(int(f.take(1)[0]), len(f.rest)))) }

// table builds a table from the remaining input, or from part of it if nested.
func (f *fields) table(depth int) amqp.Table {
	t := amqp.Table{}
	for n := 0; len(f.rest) > 0 && (depth == 3 || n < 3); n++ {
		kind := f.take(1)[0]
		t[f.text()] = f.value(kind, depth-1)
	}
	return t
}

func (f *fields) value(kind byte, depth int) any {
	switch kind % 13 {
	case 1:
		return f.text()
	case 2:
		return []byte(f.text())
	case 3:
		return f.take(1)[0] != 0
	case 4:
		return int8(f.take(1)[0])
	case 5:
		return int32(binary.BigEndian.Uint32(f.take(4)))
	case 6:
		return math.Float64frombits(binary.BigEndian.Uint64(f.take(8)))
	case 7:
		return math.Float32frombits(binary.BigEndian.Uint32(f.take(4)))
	case 8:
		return int64(binary.BigEndian.Uint64(f.take(8)))
	case 9:
		return amqp.Decimal{Scale: f.take(1)[0], Value: int32(binary.BigEndian.Uint32(f.take(4)))}
	case 10:
		return time.Unix(int64(binary.BigEndian.Uint64(f.take(8))), 0)
	case 11:
		if depth > 0 {
			return f.table(depth)
		}
	case 12:
		if depth > 0 {
			return []any{f.value(f.take(1)[0], depth-1), f.value(f.take(1)[0], depth-1)}
		}
	}
	return nil
}
