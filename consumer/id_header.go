package consumer

import (
	"slices"
	"strings"
)

// IdentifiedBy returns the message of this call whose ID Config.MessageID has read from h, or nil.
func (c *messageContext) IdentifiedBy(h Header) *Message {
	candidates := []*Message{c.m}
	if c.m == nil {
		candidates = c.batch.byHeader()[headerText{h.Key, string(h.Value)}]
	}
	for _, m := range candidates {
		if endsID(h, m) && m.Headers.Get(h.Key) == string(h.Value) && c.readsID(m, h.Key) {
			return m
		}
	}
	return nil
}

func endsID(h Header, m *Message) bool {
	return len(h.Value) > 0 && strings.HasSuffix(m.ID, string(h.Value))
}

// readsID reports whether Config.MessageID takes the ID of m from the header name. A header that only scopes the ID does not count.
func (c *messageContext) readsID(m *Message, name string) bool {
	const marker = "00000000-0000-8000-8000-00000000ac4a" // a UUID, in case the function parses it
	probe := *m
	probe.ID = "" // it holds the earlier result, which BrokerID would return
	probe.Headers = append(slices.Clip(m.Headers), Header{name, []byte(marker)})
	id, err := c.ids.previewID(&probe)
	return err == nil && strings.HasSuffix(id, marker)
}
