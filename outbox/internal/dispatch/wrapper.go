package dispatch

import (
	"reflect"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/util/unwrap"
)

// hidesTargets reports whether p is a wrapper without an Unwrap method around a brokers.Targeter. The
// compiler accepts that, and the only symptom is that one slow target delays all others.
func hidesTargets(p brokers.Publisher) bool {
	if _, ok := unwrap.Find[brokers.Targeter](p); ok {
		return false
	}
	return holdsTargeter(reflect.ValueOf(p), maxWrappers)
}

// maxWrappers ends the search in a cycle.
const maxWrappers = 8

// holdsTargeter follows the fields of v that are publishers.
func holdsTargeter(v reflect.Value, depth int) bool {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if depth == 0 || !v.IsValid() || !v.Type().Implements(reflect.TypeFor[brokers.Publisher]()) {
		return false
	}
	if v.Type().Implements(reflect.TypeFor[brokers.Targeter]()) {
		return true
	}
	v = reflect.Indirect(v)
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		if holdsTargeter(v.Field(i), depth-1) {
			return true
		}
	}
	return false
}
