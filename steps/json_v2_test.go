package steps_test

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"testing"

	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/steps"
)

// streamedCents has no exported field, and only the methods of encoding/json/v2.
type streamedCents struct{ cents int64 }

func (c streamedCents) MarshalJSONTo(e *jsontext.Encoder) error {
	return json.MarshalEncode(e, c.cents)
}

func (c *streamedCents) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return json.UnmarshalDecode(d, &c.cents)
}

type embeddingReceipt struct {
	ID     string `json:"id"`
	Amount struct {
		Cents int64 `json:"cents"`
	} `json:",embed"`
}

func TestTypesForJSONV2(t *testing.T) {
	run := orders(t)
	run("a result with its methods is restored", func(o *order) {
		o.NoError(returning(o, streamedCents{250}))
		got, err := resultAs[streamedCents](o)
		o.NoError(err)
		o.Equal(streamedCents{250}, got)
	})
	run("an input with its methods is compared", func(o *order) {
		o.NoError(o.do(charges, steps.Input(streamedCents{250})))
		o.ErrorIs(o.do(charges, steps.Input(streamedCents{251})), steps.ErrMismatch)
	})
	run("the members of an embedded field belong to the outer object", func(o *order) {
		o.Error(o.do(losesResponse))
		o.resolveAs(steprow.EnteredStrict, `{"id": "ch_1", "cents": 250}`)
		got, err := resultAs[embeddingReceipt](o)
		o.NoError(err)
		o.EqualValues(250, got.Amount.Cents)
	})
	run("a member with the name of an embedded field fills nothing", func(o *order) {
		o.Error(o.do(losesResponse))
		o.resolveAs(steprow.EnteredStrict, `{"id": "ch_1", "Amount": {"cents": 250}}`)
		o.ErrorContains(errorAs[embeddingReceipt](o), "it has no field for the members")
	})
}
