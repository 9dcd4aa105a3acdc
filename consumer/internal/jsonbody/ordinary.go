package jsonbody

import (
	"bytes"
	"reflect"
)

// This file has the cheap tests that save an ordinary body the second parse of checkFilled.

// mayBeWrapped reports whether v is a struct that has only metadata set, or has an unset field although the body
// mentions a payload.
func mayBeWrapped(v reflect.Value, payloadMentioned bool) bool {
	if v.Kind() != reflect.Struct {
		return false
	}
	var hasData, hasUnset bool
	visitFields(v, maxLayers, func(f *goField, set bool) {
		hasUnset = hasUnset || !set
		hasData = hasData || (set && !f.isMetadata)
	})
	return !hasData || (hasUnset && payloadMentioned)
}

// anySet reports whether the struct v has a nonzero field.
func anySet(v reflect.Value) (found bool) {
	visitFields(v, maxLayers, func(_ *goField, set bool) { found = found || set })
	return found
}

// mentionsPayload reports whether body may have a primary member or be a Stripe event.
func mentionsPayload(body []byte) bool {
	for _, name := range primaryMembers {
		if mentionsMember(body, name) {
			return true
		}
	}
	return bytes.Contains(body, []byte(stripeThinEvent))
}

// mentionsMember reports whether body has a string that is name, whose first letter may be a capital.
func mentionsMember(body []byte, name string) bool {
	ending := []byte(name[1:])
	for end := 0; ; {
		i := bytes.Index(body[end:], ending)
		if i < 0 {
			return false
		}
		start := end + i - 1
		end = start + len(name)
		isWhole := start > 0 && body[start-1] == '"' && end < len(body) && body[end] == '"'
		if isWhole && bytes.EqualFold(body[start:end], []byte(name)) {
			return true
		}
	}
}

// isFlat reports whether body is an object without a member that checkPartial, checkStripeEvent or checkResource would examine.
func isFlat(body []byte) bool {
	for members := newScanner(body); ; {
		name, _, ok := members.next()
		if !ok {
			return members.isObject
		}
		var buffer [64]byte
		key := spellingKey(buffer[:0], bytes.TrimLeft(name, "_-"))
		hasEscape := bytes.IndexByte(name, '\\') >= 0
		if hasEscape || string(name) == "object" || string(name) == resourceContent || payloadMembers.hasASCII(key) {
			return false
		}
	}
}
