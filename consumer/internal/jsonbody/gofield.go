package jsonbody

import (
	"cmp"
	"reflect"
	"strings"
	"sync"

	"github.com/ackafter/ackafter/internal/util/jsontype"
)

// goField describes a field as the struct declares it. It includes private fields, which a custom decoder can fill.
type goField struct {
	name       string // of its member
	isMetadata bool
	promotes   bool // it is embedded, in Go or by its tag
	mayBeCopy  bool // it is private, and its type has no decoder of its own
	isFallback bool // it collects unknown members
}

// goFields caches a []goField for each reflect.Type, because reflect.Type.Field costs more than decoding a member.
var goFields sync.Map

func goFieldsOf(t reflect.Type) []goField {
	if cached, ok := goFields.Load(t); ok {
		return cached.([]goField)
	}
	described := jsontype.Of(t)
	all := make([]goField, t.NumField())
	for i := range all {
		declared := t.Field(i)
		direct := declared.Type
		if direct.Kind() == reflect.Pointer {
			direct = direct.Elem()
		}
		name := memberName(declared)
		all[i] = goField{
			name:       name,
			isMetadata: isMetadata(name),
			promotes:   declared.Anonymous || described.Promotes(i),
			mayBeCopy:  !declared.IsExported() && !jsontype.DecodesItself(direct),
			isFallback: described.IsFallback(i),
		}
	}
	goFields.Store(t, all)
	return all
}

func memberName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	if name == "-" {
		return f.Name
	}
	return cmp.Or(name, f.Name)
}

// setFields returns the names of the nonzero fields of the struct v, exported or not.
func setFields(v reflect.Value) (names fields) {
	visitFields(v, maxLayers, func(f *goField, set bool) {
		if set {
			names = append(names, f.name)
		}
	})
	return names
}

// visitFields calls visit for each field of the struct v, and of the structs that hold its members, to the given depth.
// Those are the embedded ones, and the private ones into which a custom decoder has read the body.
func visitFields(v reflect.Value, depth int, visit func(f *goField, set bool)) {
	all := goFieldsOf(v.Type())
	for i := range all {
		f, value := &all[i], v.Field(i)
		inner := reflect.Indirect(value)
		switch {
		case inner.Kind() == reflect.Struct && depth > 0 && (f.promotes || (f.mayBeCopy && !inner.IsZero())):
			visitFields(inner, depth-1, visit)
		case !f.isFallback: // any object fills that
			visit(f, !value.IsZero())
		}
	}
}
