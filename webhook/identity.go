package webhook

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/url"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// BodyID is a consumer.Config.MessageID for a provider whose events never have equal bodies. It gives a delivery
// without an ID the one that it would have had with the body as Delivery.Content, even if it is already set aside.
// Any other delivery keeps its ID. It never returns an error.
func BodyID(m *consumer.Message) (string, error) {
	if m.ID != "" {
		return m.ID, nil
	}
	return Delivery{Tenant: m.Headers.Get(HeaderTenant)}.messageID(sha256.Sum256(m.Body)), nil
}

// identify returns the two parts of a delivery's receipt. Without an ID, Content or NoID, nothing distinguishes a resend from
// another event. The ID is then empty, and the hash is random, so that the receipt only recognizes a retry of the same insert.
func (d Delivery) identify(body []byte) (id string, hash [sha256.Size]byte) {
	switch {
	case d.NoID: // without the tenant, which cannot choose this ID
		return origin.RandomID(), sha256.Sum256(body)
	case d.Content != nil:
		hash = sha256.Sum256(d.Content)
	case d.ID != "":
		hash = sha256.Sum256(body)
	default:
		_, _ = rand.Read(hash[:]) // never fails
		return "", hash
	}
	return d.messageID(hash), hash
}

// messageID returns the ID under which a delivery is deduplicated. It is stored, and must not change.
func (d Delivery) messageID(contentHash [sha256.Size]byte) string {
	id := d.ID
	if id == "" {
		id = fmt.Sprintf("sha256:%x", contentHash)
	}
	if d.Tenant != "" {
		id = url.PathEscape(d.Tenant) + "/" + id
	}
	if consumer.CheckID(id) != nil {
		return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(id)))
	}
	return id
}
