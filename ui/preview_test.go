package ui_test

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/ui"
)

const previewText = `class="preview"><code>(.*?)</code>`

func TestListShowsTheStartOfEachBodyAsText(t *testing.T) {
	s := openSite(t)
	for body, want := range map[string]string{
		"{\n  \"shop\": \"<b>AT&T\x1b\"\n}":  `{ "shop": "<b>AT&T\x1b" }`,
		strings.Repeat("東", 900):             strings.Repeat("東", 120) + "…",
		"a" + strings.Repeat(" ", 900) + "b": "a…",
	} {
		s.MustExec(t, "delete from %s.failed_messages")
		s.fail(rand.Text(), body)
		page := s.get(200, "messages")
		require.Equal(t, want, find(page, previewText))
		require.NotContains(t, page, "<b>AT")
	}
	s.post(303, "discard-all", "", "note=why")
	require.Regexp(t, previewText, s.get(200, "discarded"))

	s.fail("binary", "\x0a\x00\xff")
	require.NotRegexp(t, previewText, s.get(200, "messages"))
}

func TestListShowsNoBodyThatFormatBodyMayHide(t *testing.T) {
	t.Parallel()
	mask := func(context.Context, *failures.Message) (string, error) { return "a card", nil }
	s := newSite(t, pgtest.New(t), ui.Config{FormatBody: mask})
	s.fail("m1", `{"card": "4242 4242"}`)
	require.NotContains(t, s.get(200, "messages"), "4242 4242")
}

func TestListReadsOnlyTheStartOfALargeBody(t *testing.T) {
	s := openSite(t)
	s.fail("random", "{}")
	s.fail("compressed", "{}")
	_, small := s.getCountingRows("messages")
	s.MustExec(t, `update %s.failed_messages set body = (select convert_to(string_agg(
	case message_id when 'random' then md5(i::text) || md5((-i)::text) else 'the same words ' || lpad(i::text, 49) end, ''), 'UTF8') from generate_series(1, 160000) i)`)
	page, large := s.getCountingRows("messages")
	require.Equal(t, 2, strings.Count(page, `class="preview"`))
	_, whole := s.getCountingRows("body?subscriber=billing&id=compressed")
	t.Logf("rows and chunks: %d for small bodies, %d for two of 10 MB, %d for a download", small, large, whole)
	require.Less(t, large, small+20)
	require.Greater(t, whole, small+200)
}
