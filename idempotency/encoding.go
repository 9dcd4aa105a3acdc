package idempotency

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
)

// decompressor returns the content of body, or nil unless header declares it as gzip or deflate.
func decompressor(header http.Header, body []byte) (content io.Reader) {
	var err error
	switch strings.ToLower(header.Get("Content-Encoding")) {
	case "gzip", "x-gzip":
		content, err = gzip.NewReader(bytes.NewReader(body))
	case "deflate":
		content, err = zlib.NewReader(bytes.NewReader(body))
	}
	if err != nil { // a middleware may have decompressed the body and left the header
		return nil
	}
	return content
}

// requestBody is the buffered body of a request.
type requestBody struct {
	sent    []byte
	content []byte // decompressed; equal to sent if that is not compressed, is corrupt, or is too large

	compressed bool  // content differs from sent
	tooLarge   error // wraps errTooLarge if sent expands beyond the limit
}

func decompressRequest(header http.Header, sent []byte, limit int64) requestBody {
	body := requestBody{sent: sent, content: sent}
	if r := decompressor(header, sent); r != nil {
		content, err := io.ReadAll(http.MaxBytesReader(nil, io.NopCloser(r), limit))
		if err == nil {
			body.content = content
			body.compressed = true
		} else if errors.As(err, new(*http.MaxBytesError)) {
			body.tooLarge = fmt.Errorf("%w: it may have %d bytes after decompression", errTooLarge, limit)
		}
	}
	return body
}

// decoded returns a copy of r as if it had been sent without compression, for Config.Key and Config.Fingerprint.
func (b requestBody) decoded(r *http.Request) *http.Request {
	r = withBody(r.Context(), r, b.content)
	if b.compressed {
		r.Header = r.Header.Clone()
		r.ContentLength = int64(len(b.content))
		r.Header.Del("Content-Encoding")
		r.Header.Del("Content-Length")
	}
	return r
}

// decompressReplay returns the content of a stored response whose encoding the retry r does not accept, and removes
// that encoding from its header. Otherwise it returns nil. The content can be a thousand times as large as the body.
func decompressReplay(r *http.Request, a Answer) io.Reader {
	if coding := a.Header.Get("Content-Encoding"); coding == "" || acceptsEncoding(r, coding) {
		return nil
	}
	trial := decompressor(a.Header, a.Body)
	if trial == nil {
		return nil
	}
	if _, err := io.Copy(io.Discard, trial); err != nil { // once the status is sent, a truncated body would look complete
		return nil
	}
	content := decompressor(a.Header, a.Body)
	a.Header.Del("Content-Encoding")
	a.Header.Del("Content-Length")
	return content
}

func acceptsEncoding(r *http.Request, coding string) (accepted bool) {
	for item := range strings.SplitSeq(strings.Join(r.Header.Values("Accept-Encoding"), ","), ",") {
		name, params, _ := mime.ParseMediaType(item) // the same syntax; name is empty if it is malformed
		weight, _ := strconv.ParseFloat(cmp.Or(params["q"], "1"), 64)
		switch name {
		case strings.ToLower(coding):
			return weight > 0
		case "*":
			accepted = weight > 0
		}
	}
	return accepted
}
