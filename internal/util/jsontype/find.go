package jsontype

import (
	"reflect"
	"strings"
)

// The functions of this file name a field of t, at any depth, or return "". They do not look into a type that both encodes
// and decodes itself, or into a field with the tag "-".

// Unexported names a field that JSON omits because it is unexported. It ignores embedded fields, and fields with the
// tag "-" or without a size.
func Unexported(t reflect.Type) string {
	return findField(t, func(f reflect.StructField) bool { return !f.IsExported() && !f.Anonymous && !isOmitted(f) })
}

// Omitted names a field that has the tag "-" and a size.
func Omitted(t reflect.Type) string { return findField(t, isOmitted) }

// Unsupported names a field that makes encoding fail for every value, such as a function.
func Unsupported(t reflect.Type) string {
	return findField(t, func(f reflect.StructField) bool {
		kind := f.Type.Kind()
		hasNoJSON := kind == reflect.Func || kind == reflect.Chan || kind == reflect.Complex64 || kind == reflect.Complex128
		isEncoded := f.IsExported() && !isOmitted(f) && !strings.Contains(f.Tag.Get("json"), ",omit")
		return hasNoJSON && isEncoded && !EncodesItself(reflect.PointerTo(f.Type))
	})
}

func isOmitted(f reflect.StructField) bool { return f.Tag.Get("json") == "-" }

func findField(t reflect.Type, matches func(reflect.StructField) bool) string {
	search := fieldSearch{matches: matches, seen: map[reflect.Type]bool{}}
	return search.in(t)
}

type fieldSearch struct {
	matches func(reflect.StructField) bool
	seen    map[reflect.Type]bool
}

func (s fieldSearch) in(t reflect.Type) string {
	if s.seen[t] || (EncodesItself(reflect.PointerTo(t)) && readsItself(t)) {
		return ""
	}
	s.seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return s.in(t.Elem())
	case reflect.Struct:
		return s.inFields(t)
	}
	return ""
}

func (s fieldSearch) inFields(t reflect.Type) string {
	for f := range t.Fields() {
		switch {
		case f.Type.Size() == 0:
		case s.matches(f):
			return t.String() + "." + f.Name
		case !isOmitted(f):
			if name := s.in(f.Type); name != "" {
				return name
			}
		}
	}
	return ""
}
