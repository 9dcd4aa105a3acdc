package jsontype

import (
	"math/big"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestUnexported(t *testing.T) {
	t.Parallel()
	type flagged struct {
		ID     string
		urgent bool
	}
	type header map[string][]string
	type complete struct {
		header
		At    time.Time
		Sum   big.Int
		Extra any
		Next  []*complete
		Local flagged `json:"-"`
		_     struct{}
	}
	for _, v := range []any{"", struct{}{}, complete{header: header{}}} {
		require.Empty(t, Unexported(reflect.TypeOf(v)), "%T", v)
	}
	for _, v := range []any{flagged{urgent: true}, &flagged{}, map[string][]flagged{}, struct{ Item flagged }{}, struct{ *flagged }{}} {
		require.Equal(t, "jsontype.flagged.urgent", Unexported(reflect.TypeOf(v)), "%T", v)
	}
}
