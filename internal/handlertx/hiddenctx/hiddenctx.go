// Package hiddenctx tells ginkeys that a handler has passed its *gin.Context to the library. By default, that
// context hides the request's values, and finds only keys of type string.
//
// The values are not passed on under such a key. gin reuses its contexts, so a goroutine that has kept
// one would get another request's transaction, and IDs built from an empty operation.ID would change.
package hiddenctx

import "context"

// Key is where ginkeys stores the func() error that [Report] calls.
const Key = "ackafter/hidden-context"

// Report records that ctx lacks a value which the context of every request with a key has. If ctx hides a running
// request, that request fails, and Report returns its error.
func Report(ctx context.Context) error {
	if fail, ok := ctx.Value(Key).(func() error); ok {
		return fail()
	}
	return nil
}
