package jsontype_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/jsontype"
)

type (
	// The first three types encode themselves, and cannot read what they write.
	hiddenMoney struct{ cents int64 }
	renamedSum  struct{ Euros float64 }
	maskedCode  string

	roundedPrice float64
	taggedCard   struct{ Type, Token string }
	lowerCase    string

	inner struct {
		File  string
		Cents int64
		Extra map[string]any
	}
	embedding struct{ inner }
	shadowing struct {
		inner
		Cents int64
	}
)

func (m hiddenMoney) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"cents": %d}`, m.cents), nil
}
func (s renamedSum) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"sum": %v}`, s.Euros), nil
}
func (maskedCode) MarshalJSON() ([]byte, error) { return []byte(`"***"`), nil }
func (p roundedPrice) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, "%.2f", float64(p)), nil
}

func (c taggedCard) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]string{"Type": "card", "Token": c.Token})
}

func (l *lowerCase) UnmarshalText(text []byte) error {
	*l = lowerCase(strings.ToLower(string(text)))
	return nil
}

func roundTrip[T any](t *testing.T, v T) error {
	body, err := json.Marshal(&v)
	require.NoError(t, err)
	return jsontype.CheckRoundTrip(&v, body)
}

func TestRoundTripFindsAChangedValue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want string
	}{
		{roundTrip(t, hiddenMoney{250}), "hiddenMoney.cents"},
		{roundTrip(t, &renamedSum{0.4}), "renamedSum.Euros"},
		{roundTrip(t, []maskedCode{"", "482913"}), "[]jsontype_test.maskedCode"},
		{roundTrip(t, map[string]renamedSum{"a": {7}}), "map[string]"},
		{roundTrip(t, shadowing{inner{Cents: 250}, 100}), "shadowing.inner"},
		{roundTrip(t, embedding{inner{Extra: map[string]any{"id": int64(1<<60 + 1)}}}), "1152921504606846977"},
		{roundTrip(t, "caf\xe9"), "not UTF-8"},
		{roundTrip(t, map[string]int{"M\xfcller": 1}), "not UTF-8"},
		{roundTrip(t, embedding{inner{Extra: map[string]any{"name": "\xff"}}}), "not UTF-8"},
		{roundTrip(t, struct{ Delay fmt.Stringer }{time.Second}), "could not decode"},
	} {
		require.ErrorContains(t, c.err, c.want)
	}
}

func TestRoundTripAcceptsWhatIsRestored(t *testing.T) {
	t.Parallel()
	now := time.Now().In(time.FixedZone("CET", 3600))
	tenth := roundedPrice(0.1)
	type usual struct {
		At      time.Time
		ByDay   map[time.Time]float64
		Big     *big.Int
		Address net.IP
		Bytes   []byte
		Raw     json.RawMessage
		Empty   []string `json:",omitempty"`
		Cache   int      `json:"-"`
		Any     any
	}
	for i, err := range []error{
		roundTrip(t, usual{now, map[time.Time]float64{now: 0.1}, big.NewInt(7), net.IP{127, 0, 0, 1}, []byte{0xff},
			json.RawMessage(`{ "cut": "\ud83d" }`), []string{}, 1, []any{250, now}}),
		roundTrip(t, "a real \uFFFD"),
		roundTrip(t, []roundedPrice{3 * tenth, 0.004}),
		roundTrip(t, taggedCard{Token: "tok_1"}),
		roundTrip(t, lowerCase("Ann")),
		roundTrip(t, embedding{inner{File: "a.pdf", Cents: 250}}),
	} {
		require.NoError(t, err, i)
	}
}

func TestOnlyPlainTypesSkipTheComparison(t *testing.T) {
	t.Parallel()
	type tree struct {
		Name     string
		At       time.Time
		Big      *big.Int
		Children []*tree
		Counts   map[string][2]uint8
		Done     chan bool `json:"-"`
	}
	require.True(t, jsontype.IsPlain(reflect.TypeFor[tree]()))
	for _, v := range []any{
		hiddenMoney{}, renamedSum{}, lowerCase(""), inner{}, shadowing{}, map[string]big.Int{}, []maskedCode{},
		struct{ n int }{}, struct{ time.Time }{},
	} {
		require.False(t, jsontype.IsPlain(reflect.TypeOf(v)), "%T", v)
	}
}
