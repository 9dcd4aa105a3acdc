package ui_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNavigationNamesUncertainStepsAndOrphans(t *testing.T) {
	s := openSite(t)
	s.AddPending("order-7")
	overview := s.get(200, "overview")
	require.Contains(t, find(overview, `(?s)id="findings"(.*?)</ul>`), `href="requests#uncertain"`)

	page := s.get(200, find(overview, `href="([^"]*)">Requests and steps<`))
	for anchor, text := range map[string]string{"pending": "Pending requests: 1", "uncertain": "Uncertain steps: 1", "orphans": "Orphans: 0"} {
		require.Contains(t, page, `href="#`+anchor+`">`+text+`<`)
		require.Contains(t, page, `id="`+anchor+`"`)
	}
}
