package steps

import (
	"strconv"

	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// Providers store these keys, so their derivation must never change.

const (
	keyLength    = 36
	versionIndex = 14 // of the digit that holds a UUID's version
)

// firstKey depends only on id, so a step keeps its key even if its row is lost in a failover.
func firstKey(id steprow.StepID) string { return origin.DeriveID(id.Scope, id.ScopeID, id.Name) }

// derivedKey returns a key of the same UUID version as key.
func derivedKey(key, label string) string {
	derived := origin.DeriveID(key, label)
	if len(key) == keyLength && key[versionIndex] == '4' {
		return asVersion4(derived)
	}
	return derived
}

func asVersion4(key string) string {
	if len(key) != keyLength { // the row was edited by hand
		return key
	}
	return key[:versionIndex] + "4" + key[versionIndex+1:]
}

// rotateKey replaces the key of a step that has had no effect. Under the old key, the provider would
// replay its stored refusal or error.
func (r *row) rotateKey() { r.key = derivedKey(r.key, strconv.FormatInt(r.revision, 10)) }

// undoKey returns the key of the compensation: the one that the row names, or else the first.
func (r *row) undoKey() string {
	if r.lastError.undoKey != "" {
		return r.lastError.undoKey
	}
	return derivedKey(r.key, "undo")
}

// nextUndoKey returns the key that replaces that of a compensation that has had no effect.
func (r *row) nextUndoKey() string { return derivedKey(r.undoKey(), strconv.FormatInt(r.revision, 10)) }
