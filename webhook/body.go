package webhook

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync/atomic"
)

// smallBody is the number of bytes per request that do not count against Config.MaxBufferedBytes; but see maxExemptBytes.
const smallBody = 64 << 10

var (
	errTooLarge = errors.New("the body is larger than Config.MaxBodyBytes")
	errBusy     = errors.New("other requests have filled Config.MaxBufferedBytes")
	errConsumed = errors.New("the body is shorter than its Content-Length: has a middleware read it?")
)

// bodyBuffer holds one request body, within a memory limit that all requests share. It grows as data
// arrives, because the Content-Length of an unverified sender cannot be trusted.
type bodyBuffer struct {
	bytes   []byte
	used    *atomic.Int64
	limit   int64
	charged int64
}

func (b *bodyBuffer) read(r *http.Request, maxBytes int64) error {
	if r.ContentLength > maxBytes {
		return errTooLarge
	}
	first := int64(4 << 10)
	if r.ContentLength > 0 {
		first = min(r.ContentLength+1, smallBody) // the extra byte detects EOF without growing
	}
	for {
		if size := int64(len(b.bytes)); size == int64(cap(b.bytes)) {
			if err := b.grow(min(max(2*size, first), maxBytes+1)); err != nil {
				return err
			}
		}
		n, err := r.Body.Read(b.bytes[len(b.bytes):cap(b.bytes)])
		b.bytes = b.bytes[:len(b.bytes)+n]
		switch size := int64(len(b.bytes)); {
		case size > maxBytes:
			return errTooLarge
		case err == io.EOF && size < r.ContentLength:
			return errConsumed
		case err == io.EOF:
			return nil
		case err != nil:
			return fmt.Errorf("reading the body: %w", err)
		}
	}
}

func (b *bodyBuffer) grow(size int64) error {
	if more := size - smallBody - b.charged; more > 0 {
		if err := b.charge(more); err != nil {
			return err
		}
	}
	b.bytes = append(make([]byte, 0, size), b.bytes...)
	return nil
}

// charge counts n more bytes against the limit until release, even if they exceed it.
func (b *bodyBuffer) charge(n int64) error {
	b.charged += n
	if b.used.Add(n) > b.limit {
		return errBusy
	}
	return nil
}

// exempt returns the number of bytes that b holds without counting them against the limit.
func (b *bodyBuffer) exempt() int64 { return max(int64(cap(b.bytes))-b.charged, 0) }

func (b *bodyBuffer) release() { b.used.Add(-b.charged) }

// readStatus returns the HTTP status for an error from bodyBuffer.read.
func readStatus(err error) int {
	switch {
	case errors.Is(err, errTooLarge), errors.As(err, new(*http.MaxBytesError)):
		return http.StatusRequestEntityTooLarge
	case errors.Is(err, errBusy):
		return http.StatusServiceUnavailable
	case errors.Is(err, os.ErrDeadlineExceeded):
		return http.StatusRequestTimeout
	}
	return http.StatusBadRequest
}
