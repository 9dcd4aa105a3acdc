package nats

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var (
	// errDenied marks rejected credentials and missing permissions.
	errDenied = errors.New("access is denied")
	// errLost marks the errors after which the source may no longer hold its messages.
	errLost = errors.New("the subscription is lost")

	errNotRunning = errors.New("nats: the source is not running")
	errConnecting = errors.New("nats: the source is connecting")
	errEnded      = errors.New("nats: the stream has ended, so the message will be delivered again")
	errClosed     = errors.New("nats: the connection in the field JetStream is closed: open it with MaxReconnects(-1), and close it last")
)

// unavailableError reports that a stream exists but does not respond, as during the election of its leader.
type unavailableError struct{ stream string }

func (e *unavailableError) Error() string { return fmt.Sprintf("stream %q is unavailable", e.stream) }

// The server's error codes for which package jetstream has no name.
const (
	codeAccountFull    jetstream.ErrorCode = 10002
	codeMessageTooBig  jetstream.ErrorCode = 10054
	codeStoreFailed    jetstream.ErrorCode = 10077
	codeHeadersTooBig  jetstream.ErrorCode = 10097
	codeIDInProgress   jetstream.ErrorCode = 10158
	codeTooManyPending jetstream.ErrorCode = 10167
)

func isAuthentication(err error) bool {
	for _, known := range []error{natsgo.ErrAuthorization, natsgo.ErrAuthExpired, natsgo.ErrAuthRevoked, natsgo.ErrAccountAuthExpired} {
		// The handshake reports some of them only as text.
		if strings.Contains(strings.ToLower(err.Error()), strings.TrimPrefix(known.Error(), "nats: ")) {
			return true
		}
	}
	return false
}

// isUnreachable reports whether a connection attempt failed for a reason that may pass by itself.
func isUnreachable(err error) bool {
	var operation *net.OpError
	if errors.As(err, &operation) {
		return operation.Op != "remote error" // a TLS alert
	}
	var lookup *net.DNSError
	isFull := strings.Contains(strings.ToLower(err.Error()), "maximum") // of connections
	return errors.As(err, &lookup) || errors.Is(err, io.EOF) || errors.Is(err, natsgo.ErrTimeout) || isFull
}

// apiError returns the server's response in err, or nil if err has none.
func apiError(err error) *jetstream.APIError {
	var response *jetstream.APIError
	if errors.As(err, &response) {
		return response
	}
	return nil
}
