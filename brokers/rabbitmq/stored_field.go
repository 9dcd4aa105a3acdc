package rabbitmq

import (
	"fmt"
	"maps"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/internal/util/jsonbytes"
)

// storedField is a value of an AMQP table or array, with its type. Numbers are text, since JSON
// has no NaN and its readers round large integers.
type storedField struct {
	Name   jsonbytes.String `json:"name,omitempty"`
	Type   string           `json:"type"`
	Value  jsonbytes.String `json:"value,omitempty"`
	Fields []storedField    `json:"fields,omitempty"`
}

// maxStoredDepth keeps the JSON within what PostgreSQL parses. A header that is nested deeper
// comes back as text.
const maxStoredDepth = 100

func storeTable(t amqp.Table, depth int) []storedField {
	var fields []storedField
	for _, name := range slices.Sorted(maps.Keys(t)) {
		f := storeValue(t[name], depth)
		f.Name = jsonbytes.String(name)
		fields = append(fields, f)
	}
	return fields
}

func storeValue(v any, depth int) storedField {
	if v == nil || depth > maxStoredDepth {
		return storedField{Type: "void"}
	}
	scalar := func(typ string, value ...any) storedField {
		return storedField{Type: typ, Value: jsonbytes.String(fmt.Sprint(value...))}
	}
	switch v := v.(type) {
	case amqp.Table:
		return storedField{Type: "table", Fields: storeTable(v, depth+1)}
	case []any:
		f := storedField{Type: "array"}
		for _, element := range v {
			f.Fields = append(f.Fields, storeValue(element, depth+1))
		}
		return f
	case []byte:
		return scalar("bytes", string(v))
	case time.Time:
		return scalar("timestamp", v.Unix())
	case amqp.Decimal:
		return scalar("decimal", v.Value, "e-", v.Scale)
	}
	return scalar(fmt.Sprintf("%T", v), v)
}

func restoreTable(fields []storedField) (amqp.Table, error) {
	t := make(amqp.Table, len(fields))
	for _, f := range fields {
		v, err := f.restore()
		if err != nil {
			return nil, fmt.Errorf("%.100q: %w", f.Name, err)
		}
		t[string(f.Name)] = v
	}
	return t, nil
}

func (f storedField) restore() (_ any, err error) {
	text := string(f.Value)
	switch f.Type {
	case "void":
		return nil, nil
	case "string":
		return text, nil
	case "bytes":
		return []byte(text), nil
	case "table":
		return restoreTable(f.Fields)
	case "array":
		array := make([]any, len(f.Fields))
		for i := 0; i < len(array) && err == nil; i++ {
			array[i], err = f.Fields[i].restore()
		}
		return array, err
	case "timestamp":
		seconds, err := scanValue[int64](text)
		return time.Unix(seconds, 0), err
	case "decimal":
		var d amqp.Decimal
		_, err = fmt.Sscanf(text, "%de-%d", &d.Value, &d.Scale)
		return d, err
	}
	return restoreScalar(f.Type, text)
}

func restoreScalar(typ, text string) (any, error) {
	switch typ {
	case "bool":
		return scanValue[bool](text)
	case "int":
		return scanValue[int](text)
	case "int8":
		return scanValue[int8](text)
	case "int16":
		return scanValue[int16](text)
	case "int32":
		return scanValue[int32](text)
	case "int64":
		return scanValue[int64](text)
	case "uint8":
		return scanValue[uint8](text)
	case "uint16":
		return scanValue[uint16](text)
	case "uint32":
		return scanValue[uint32](text)
	case "float32":
		return scanValue[float32](text)
	case "float64":
		return scanValue[float64](text)
	}
	return nil, fmt.Errorf("unknown type %.100q", typ)
}

func scanValue[T any](text string) (v T, err error) {
	_, err = fmt.Sscan(text, &v)
	return v, err
}
