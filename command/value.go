package command

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/ackafter/ackafter/internal/util/jsontype"
)

// This file keeps a sender from writing a value that its handler would get as another, such as a payment without its amount.

// checkType returns an error if JSON can carry no value of t.
func checkType(t reflect.Type) error {
	const remedy = "export each field or tag it `json:\"-\"`; for a type that is not yours, such as a Protobuf message, " +
		"send a struct of your own with the values that the handler needs, or with the bytes of proto.Marshal"
	if field := jsontype.Unexported(t); field != "" {
		return fmt.Errorf("its JSON would lose %s: %s", field, remedy)
	}
	if field := jsontype.Unsupported(t); field != "" {
		return fmt.Errorf("JSON cannot encode %s: remove that field, or tag it `json:\"-\"`", field)
	}
	return nil
}

// encode returns the JSON of v.
func (c Command[T]) encode(v *T) ([]byte, error) {
	if c.typeErr != nil {
		return nil, c.typeErr
	}
	body, err := json.Marshal(v) // the pointer has all methods of T
	if err == nil && string(body) == "null" {
		return nil, errors.New("its JSON is null: send a value")
	}
	return body, err
}

// checkRestored returns an error unless a handler would get v from body, which is its JSON.
func checkRestored[T any](v *T, body []byte) error {
	if err := checkEncoded(v); err != nil {
		return err
	}
	if err := jsontype.CheckRoundTrip(v, body); err != nil {
		return fmt.Errorf("its handler %w", err)
	}
	return nil
}

// checkEncoded finds the losses that a comparison skips: those inside an interface, or a type that seems to decode itself.
func checkEncoded[T any](v *T) error {
	if jsontype.IsPlain(reflect.TypeFor[T]()) {
		return nil
	}
	loss := jsontype.LossOf(reflect.ValueOf(v))
	if loss.Hidden == nil && loss.Value != "" {
		return fmt.Errorf("its JSON would lose %s: export each field or tag it `json:\"-\"`, and use []byte for binary data", loss.Value)
	}
	return loss.Hidden
}
