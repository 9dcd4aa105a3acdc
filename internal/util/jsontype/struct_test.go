package jsontype_test

import (
	"encoding/json"
	"encoding/json/jsontext"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/jsontype"
)

type (
	Amount struct{ Cents, Fee int }
	Refund struct{ Cents int }
	Named  struct {
		Total int `json:"Cents"`
	}
	Deep    struct{ Amount }
	private struct{ Card string }
	Cycle   struct {
		*Cycle
		ID string
	}
)

// encoding/json is the reference: it writes a member for exactly the fields that it reads.
func TestFieldsAreThoseOfEncodingJSON(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		value    any
		conflict string
	}{
		{value: struct {
			A int
			B int `json:"b,string"`
			C int `json:"-"`
			d int
		}{}},
		{value: struct{ Amount }{}},
		{value: struct{ private }{}},
		{value: struct{ *Amount }{&Amount{}}},
		{value: struct {
			Amount `json:"amount"`
		}{}},
		{value: struct {
			Sum Amount `json:",embed"`
		}{}},
		{value: struct {
			Sum *Amount `json:",embed"`
		}{&Amount{}}},
		{value: struct {
			ID   string
			Rest jsontext.Value `json:",embed"`
		}{}},
		{value: struct {
			ID   string
			Rest map[string]any `json:",embed"`
		}{}},
		{value: struct {
			Amount
			Cents string
		}{}},
		{value: struct {
			Deep
			Refund
		}{}},
		{value: Cycle{}},
		{conflict: "Cents", value: struct {
			Amount
			Back Refund `json:",embed"`
		}{}},
		{conflict: "Cents", value: struct {
			Amount
			Named
		}{}},
	} {
		encoded, err := json.Marshal(c.value)
		require.NoError(t, err)
		var members map[string]any
		require.NoError(t, json.Unmarshal(encoded, &members))

		described := jsontype.Of(reflect.TypeOf(c.value))
		var names []string
		for _, f := range described.Fields {
			names = append(names, f.Name)
		}
		assert.ElementsMatch(t, slices.Collect(maps.Keys(members)), names, "%T", c.value)
		assert.Equal(t, c.conflict, described.Conflict, "%T", c.value)
	}
}

func TestIndexMatchesNamesLikeEncodingJSON(t *testing.T) {
	t.Parallel()
	type cased struct {
		Plain   int `json:"plainName"`
		Strict  int `json:"strictName,case:strict"`
		Ignored int `json:"ignoredName,case:ignore"`
		Upper   int `json:"PLAINNAME"`
	}
	described := jsontype.Of(reflect.TypeFor[cased]())
	for _, member := range []string{"plainName", "plainname", "PLAINNAME", "plain_name", "strictName", "strictname", "IGNOREDNAME", "ignored_name"} {
		var v cased
		require.NoError(t, json.Unmarshal([]byte(`{"`+member+`": 1}`), &v))
		assert.Equal(t, slices.Index([]int{v.Plain, v.Strict, v.Ignored, v.Upper}, 1), described.Index(member), member)
	}
}

type streamed struct{}

func (streamed) MarshalJSONTo(*jsontext.Encoder) error      { return nil }
func (*streamed) UnmarshalJSONFrom(*jsontext.Decoder) error { return nil }

type appended struct{}

func (*appended) AppendText(b []byte) ([]byte, error) { return b, nil }

func TestMethodsOfBothVersionsAreRecognized(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		typ              reflect.Type
		encodes, decodes bool
	}{
		{reflect.TypeFor[Amount](), false, false},
		{reflect.TypeFor[time.Time](), true, true},
		{reflect.TypeFor[streamed](), true, true},
		{reflect.TypeFor[appended](), false, false},
		{reflect.TypeFor[*appended](), true, false},
	} {
		assert.Equal(t, c.encodes, jsontype.EncodesItself(c.typ), c.typ)
		assert.Equal(t, c.decodes, jsontype.DecodesItself(c.typ), c.typ)
	}
}
