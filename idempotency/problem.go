package idempotency

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
)

const problemTypePrefix = "urn:ackafter:problem:"

// Problem describes why this package has rejected or failed an HTTP request; see Config.WriteError.
// Its JSON form is the problem details of RFC 9457, and is safe to send to the client.
type Problem struct {
	Type   string `json:"type"` // stable, such as "urn:ackafter:problem:key-mismatch"
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`

	// With ErrGone, these describe the response that is no longer stored.
	OriginalStatus int    `json:"original_status,omitempty"`
	ResourceType   string `json:"resource_type,omitempty"`
	ResourceID     string `json:"resource_id,omitempty"`

	// Err is the cause, for errors.Is. Its text can reveal hosts and tables.
	Err error `json:"-"`
}

// problem describes err. stored is the answer that comes with ErrGone.
func problem(err error, stored Answer) Problem {
	status, kind := classify(err)
	detail := err.Error()
	switch status {
	case http.StatusInternalServerError:
		detail = "the request has failed; the server's log says why"
	case http.StatusServiceUnavailable:
		detail = ErrUnavailable.Error()
	}
	return Problem{
		Type:           problemTypePrefix + kind,
		Title:          http.StatusText(status),
		Status:         status,
		Detail:         strings.TrimPrefix(detail, "idempotency: "),
		Err:            err,
		OriginalStatus: stored.Status,
		ResourceType:   stored.ResourceType,
		ResourceID:     stored.ResourceID,
	}
}

func sendProblem(cfg *Config, w http.ResponseWriter, r *http.Request, p Problem, stored Answer) {
	w.Header().Set("Cache-Control", "no-store")
	switch p.Status {
	case http.StatusServiceUnavailable, http.StatusConflict:
		w.Header().Set("Retry-After", "1")
	case http.StatusGone:
		w.Header()["Location"] = stored.Header["Location"]
	}
	response := newRecorder(w)
	response.defaultStatus = p.Status
	if cfg.WriteError != nil {
		cfg.WriteError(response, r, p)
	} else {
		response.Header().Set("Content-Type", "application/problem+json")
		_ = json.NewEncoder(response).Encode(p) // strings and numbers always marshal
	}
	answer := response.result()
	if answer.Status/100 == 2 && !errors.Is(p.Err, ErrGone) { // only a committed request may report success
		answer.Status = p.Status
	}
	send(w, answer)
}

// classify returns the status for err and the last part of its problem type. Clients compare
// problem types, so they must never change.
func classify(err error) (status int, kind string) {
	switch {
	case errors.Is(err, ErrUnavailable):
		return http.StatusServiceUnavailable, "unavailable"
	case errors.Is(err, ErrInvalidKey):
		return http.StatusBadRequest, "invalid-key"
	case errors.Is(err, errIncomplete):
		return http.StatusBadRequest, "body-incomplete"
	case errors.Is(err, errNoTenant):
		return http.StatusForbidden, "unauthenticated"
	case errors.Is(err, errTooSlow):
		return http.StatusRequestTimeout, "body-timeout"
	case errors.Is(err, ErrInProgress):
		return http.StatusConflict, "in-progress"
	case errors.Is(err, ErrGone):
		return http.StatusGone, "response-gone"
	case errors.Is(err, errTooLarge):
		return http.StatusRequestEntityTooLarge, "body-too-large"
	case errors.Is(err, errStreaming):
		return http.StatusUnsupportedMediaType, "unsupported-protocol"
	case errors.Is(err, ErrMismatch):
		return http.StatusUnprocessableEntity, "key-mismatch"
	}
	return http.StatusInternalServerError, "internal"
}
