package muxtype

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecorderHasATypeOnlyIfAllMessagesShareIt(t *testing.T) {
	t.Parallel()
	for calls, want := range map[string]string{
		"":                                "",
		"1:paid":                          "paid",
		"1:paid 2:paid":                   "paid",
		"1:paid 2:refunded":               "",
		"1:orders 1:paid 2:orders 2:paid": "paid",
	} {
		ctx, r := WithRecorder(t.Context())
		for call := range strings.FieldsSeq(calls) {
			id, typ, _ := strings.Cut(call, ":")
			Record(ctx, id, typ)
		}
		typ, ok := r.Type()
		require.Equal(t, want, typ, calls)
		require.Equal(t, want != "", ok, calls)
	}
}
