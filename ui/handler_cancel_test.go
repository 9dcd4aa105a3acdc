package ui_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/ui"
)

func TestTimerBeyondTheListIsCanceledFromTheSearch(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type)
select timestamptz '2100-01-01Z' + i * interval '1 min', 0, 'expire/' || i, 't', 'order-' || i, '' from generate_series(1, 300) i;
insert into %s.outbox (shard, id, aggregatetype, aggregateid, type) values (0, 'due', 't', 'order-300', '')`)
	require.NotContains(t, s.get(200, "outbox"), "expire/300")
	require.NotContains(t, newSite(t, s.DB, ui.Config{}).get(200, "find?id=order-300"), "Cancel…", "read-only")
	require.Contains(t, s.get(200, "find?id=expire/300"), "Cancel…")

	found := s.get(200, "find?id=order-300")
	require.Contains(t, found, "due 2100-01-01 05:00:00 UTC")
	require.Equal(t, 1, strings.Count(found, "Cancel…"), "an event that is due cannot be canceled")
	form := s.get(200, find(found, `href="([^"]*)">Cancel…`))
	require.Equal(t, "trace?q=order-300", find(form, `href="([^"]*)">Back`))
	s.post(303, find(form, `method="post" action="(.*?)"`), "", "note=paid")
	require.NotContains(t, s.get(200, "find?id=order-300"), "expire/300")
	require.Equal(t, 299, s.Int(t, "select count(*) from %s.outbox_scheduled"))
}
