package jsontype

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"unicode/utf8"
)

// Errors of [CheckRoundTrip] that another type for the same JSON would avoid.
var (
	ErrUndecodable = errors.New("could not decode its JSON")
	ErrRounded     = errors.New("use a string, or int64 instead of any")
)

// CheckRoundTrip returns an error unless decoding body, which is the JSON of *v, restores v. It decodes nothing if T is plain.
// The error continues a sentence whose subject is the receiver of the value.
//
// It accepts three differences: any within a type that decodes itself, a zero value that a method has filled in, and
// a float that a method has rounded. It compares neither the values of interfaces nor unexported fields, unless those belong
// to a type that encodes itself; see [LossOf] and [Unexported].
func CheckRoundTrip[T any](v *T, body []byte) error {
	if hasInvalidUTF8(v, body) {
		return errors.New("would get another string, because one is not UTF-8: convert it, or use []byte for binary data")
	}
	if IsPlain(reflect.TypeFor[T]()) {
		return nil
	}
	decoded := new(T)
	if err := json.Unmarshal(body, decoded); err != nil {
		return fmt.Errorf("%w: %w", ErrUndecodable, err)
	}
	if name := changed(reflect.ValueOf(v), reflect.ValueOf(decoded), 0); name != "" {
		return fmt.Errorf("would get another %s: give a type with MarshalJSON the matching UnmarshalJSON, and each field its own JSON name", name)
	}
	if integer := RoundedInteger(body, decoded); integer != "" {
		return fmt.Errorf("would get the integer %.50s rounded: %w", integer, ErrRounded)
	}
	return nil
}

// hasInvalidUTF8 reports whether the encoder has replaced a part of a string. Only a body with U+FFFD is encoded again.
func hasInvalidUTF8[T any](v *T, body []byte) bool {
	if !bytes.Contains(body, []byte(string(utf8.RuneError))) && !bytes.Contains(body, []byte(`\ufffd`)) {
		return false
	}
	_, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false))
	return err != nil
}

// changed names the type or field of which got has another value than sent, or returns "".
func changed(sent, got reflect.Value, depth int) string {
	t := sent.Type()
	if sent.IsZero() || shapeOf(t).readsItself || depth > maxDepth {
		return ""
	}
	switch t.Kind() {
	case reflect.Interface, reflect.Func, reflect.Chan:
		return ""
	case reflect.Pointer:
		if got.IsNil() {
			return changed(sent.Elem(), reflect.Zero(t.Elem()), depth+1)
		}
		return changed(sent.Elem(), got.Elem(), depth+1)
	case reflect.Struct:
		return changedField(sent, got, depth)
	}
	if !sameValue(sent, got, depth) {
		return t.String()
	}
	return ""
}

func changedField(sent, got reflect.Value, depth int) string {
	t := sent.Type()
	for i := range t.NumField() {
		f := t.Field(i)
		isCompared := f.Tag.Get("json") != "-" && (f.IsExported() || f.Anonymous || shapeOf(t).pointerEncodesItself)
		if isCompared && changed(sent.Field(i), got.Field(i), depth+1) != "" {
			return t.String() + "." + f.Name
		}
	}
	return ""
}

// sameValue compares a collection or a scalar.
func sameValue(sent, got reflect.Value, depth int) bool {
	switch sent.Kind() {
	case reflect.Slice, reflect.Array:
		return sameElements(sent, got, depth)
	case reflect.Map:
		return sameEntries(sent, got, depth)
	case reflect.Float32, reflect.Float64:
		return isRounded(sent.Float(), got.Float())
	}
	return sent.Equal(got)
}

func sameElements(sent, got reflect.Value, depth int) bool {
	if sent.Len() != got.Len() {
		return false
	}
	if sent.Type() == reflect.TypeFor[[]byte]() {
		return bytes.Equal(sent.Bytes(), got.Bytes())
	}
	for i := range sent.Len() {
		if changed(sent.Index(i), got.Index(i), depth+1) != "" {
			return false
		}
	}
	return true
}

func sameEntries(sent, got reflect.Value, depth int) bool {
	if sent.Len() != got.Len() {
		return false
	}
	if shapeOf(sent.Type().Key()).readsItself { // an equal key, such as a time, need not be found
		return true
	}
	for key, value := range sent.Seq2() {
		other := got.MapIndex(key)
		if !other.IsValid() || changed(value, other, depth+1) != "" {
			return false
		}
	}
	return true
}

// isRounded reports whether got can be sent, rounded as a price. A lost value is zero, so zero needs a rounding to cents or finer.
func isRounded(sent, got float64) bool {
	if got == 0 {
		return math.Abs(sent) <= 0.005
	}
	return math.Abs(sent-got) <= 0.5
}
