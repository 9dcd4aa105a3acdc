package ui

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

const (
	// maxBodyBytes is the largest body that the UI displays in full or edits.
	maxBodyBytes = 256 << 10
	// maxFormBytes allows for form encoding, in which a line feed takes six bytes.
	maxFormBytes = 8 * maxBodyBytes
)

// bodyView is a message body formatted for display. Text is not yet escaped.
type bodyView struct{ Text, Remark string }

func newBodyView(body []byte) bodyView {
	var shown bodyView
	switch {
	case body == nil:
		return bodyView{Remark: "The message is a tombstone and has no body."}
	case len(body) == 0:
		return bodyView{Remark: "The body is empty."}
	case len(body) > maxBodyBytes:
		shown.Remark = fmt.Sprintf("Showing the first %s of %s bytes. Download the body to see the rest.", status.Number(maxBodyBytes), status.Number(int64(len(body))))
	}
	if head := body[:min(len(body), maxBodyBytes)]; utf8.Valid(body) && bytes.IndexByte(head, 0) < 0 {
		shown.Text = plaintext.Indent(head)
	} else {
		shown.Text = hex.Dump(head)
	}
	return shown
}

// draft is a body in the edit form. It uses base64 if a browser would alter or hide any bytes.
type draft struct {
	Text   string
	Base64 bool
	crlf   bool // the body has CRLF line endings, as browsers submit them
}

// newDraft returns nil if the body is too large to edit.
func newDraft(body []byte) *draft {
	if len(body) > maxBodyBytes {
		return nil
	}
	text := string(body)
	crlf := strings.Contains(text, "\r\n") && strings.Count(text, "\r\n") == strings.Count(text, "\n")
	if crlf {
		text = strings.ReplaceAll(text, "\r\n", "\n")
	}
	if plaintext.Block(text) != text {
		return &draft{Text: base64.StdEncoding.EncodeToString(body), Base64: true}
	}
	return &draft{Text: text, crlf: crlf}
}

// parseDraft decodes the submitted text, using the encoding and line endings of the draft of old.
func parseDraft(old []byte, typed string) ([]byte, error) {
	switch d := newDraft(old); {
	case d == nil:
		return nil, fmt.Errorf("the web UI edits bodies of up to %s bytes: use `ackafter failures edit ID --file FILE`", status.Number(maxBodyBytes))
	case old == nil && typed == "":
		return nil, nil
	case d.Base64:
		return base64.StdEncoding.DecodeString(strings.Join(strings.Fields(typed), ""))
	case !d.crlf:
		typed = strings.ReplaceAll(typed, "\r\n", "\n")
	}
	if err := json.Unmarshal([]byte(typed), new(json.RawMessage)); err != nil && json.Valid(old) {
		return nil, fmt.Errorf("the original body is JSON, but the new one is not: %w", err)
	}
	return []byte(typed), nil
}
