package main

import "reflect"

// setIfExists sets a field of the struct that config points to, unless this release lacks the field.
func setIfExists[C, V any](config *C, name string, value V) {
	if field := reflect.ValueOf(config).Elem().FieldByName(name); field.IsValid() {
		field.Set(reflect.ValueOf(value))
	}
}
