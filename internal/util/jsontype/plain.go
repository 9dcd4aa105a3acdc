package jsontype

import (
	"encoding"
	"reflect"
)

// IsPlain reports whether JSON restores every value of t whose strings are UTF-8. It trusts a type that both encodes and
// decodes itself, and ignores the fields with the tag "-". It may return false for a type that JSON does restore.
func IsPlain(t reflect.Type) bool { return shapeOf(t).plain() }

func isPlain(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return true
	}
	seen[t] = true
	named := t
	if t.Kind() == reflect.Pointer {
		named = t.Elem()
	}
	if EncodesItself(reflect.PointerTo(named)) || readsItself(named) { // the methods may be those of an embedded type
		return EncodesItself(t) && readsItself(named) && len(shapeOf(named).embedded) == 0
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return isPlain(t.Elem(), seen)
	case reflect.Map:
		return isPlain(t.Key(), seen) && isPlain(t.Elem(), seen)
	case reflect.Struct:
		return hasPlainFields(t, seen)
	}
	return isScalar(t.Kind()) || t.Kind() == reflect.String
}

func hasPlainFields(t reflect.Type, seen map[reflect.Type]bool) bool {
	var members int
	for f := range t.Fields() {
		if f.Tag.Get("json") == "-" {
			continue
		}
		if f.Anonymous || !isPlain(f.Type, seen) {
			return false
		}
		members++
	}
	mayBeOmitted := implements[interface{ IsZero() bool }](reflect.PointerTo(t))
	return members == len(Of(t).Fields) && !mayBeOmitted
}

// readsItself reports whether a method of *t reads its JSON or its text.
func readsItself(t reflect.Type) bool {
	return DecodesItself(t) || implements[encoding.TextUnmarshaler](reflect.PointerTo(t))
}
