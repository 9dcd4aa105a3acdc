package consumer

import (
	"context"
	"fmt"
	"reflect"

	"github.com/ackafter/ackafter/consumer/internal/jsonbody"
)

// warnOfRespellings logs the fields of t that stayed empty because the payload of m spells them differently.
// A runner logs each field once. It is not an error, because a program may work without the field.
func warnOfRespellings(ctx context.Context, m *Message, t reflect.Type, payload []byte) {
	scope, ok := ctx.Value(scopeKey{}).(*handlerScope)
	if !ok {
		return
	}
	for _, r := range scope.spellingOf(t).Find(payload) {
		scope.log.WarnContext(ctx, "a field stays empty because the message spells its name differently: correct the field's json tag",
			attrID, m.ID, attrError, fmt.Sprintf("the message has %.100q, but %v expects %q", r.Member, r.Struct, r.Field))
	}
}

func (s *handlerScope) spellingOf(t reflect.Type) *jsonbody.Spelling {
	spelling, ok := s.spellings.Load(t)
	if !ok {
		spelling, _ = s.spellings.LoadOrStore(t, jsonbody.NewSpelling(t))
	}
	return spelling.(*jsonbody.Spelling)
}
