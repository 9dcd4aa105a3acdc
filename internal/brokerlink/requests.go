package brokerlink

// RequestCounter is a source that receives its messages as HTTP requests.
type RequestCounter interface {
	Requests() Requests
}

// Requests counts what one process's webhook endpoint has received since it was created. Handshakes do not count.
// Its JSON form is stored in heartbeats. It has no text of a request or an error, because any sender can cause those.
type Requests struct {
	// Endpoint is the name of the endpoint.
	Endpoint string `json:"endpoint"`
	// Accepted counts the deliveries that got 200. Duplicates is the part that was known, and not stored again.
	Accepted   int64 `json:"accepted"`
	Duplicates int64 `json:"duplicates"`
	// Refused counts the requests that got an error.
	Refused int64 `json:"refused"`
	// Rejections counts the refusals since the latest accepted delivery that a resend would meet again.
	Rejections int64 `json:"rejections,omitempty"`
	// AcceptedSeconds and RejectedSeconds are the ages of the latest accepted delivery, and of the latest of
	// Rejections. Each is meaningful only if its count is not zero.
	AcceptedSeconds float64 `json:"accepted_seconds,omitempty"`
	RejectedSeconds float64 `json:"rejected_seconds,omitempty"`
}
