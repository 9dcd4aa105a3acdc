package size

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// statement is an entry of auto_explain in the server's log.
type statement struct {
	SQL  string `json:"Query Text"`
	Plan node
}

// node is a node of an executed plan. Its numbers of rows are averages per loop, and its pages include those of its children.
type node struct {
	Loops     float64 `json:"Actual Loops"`
	Returned  float64 `json:"Actual Rows"`
	Filtered  float64 `json:"Rows Removed by Filter"`
	Rechecked float64 `json:"Rows Removed by Index Recheck"`
	Unmatched float64 `json:"Rows Removed by Join Filter"`
	PagesHit  int     `json:"Shared Hit Blocks"`
	PagesRead int     `json:"Shared Read Blocks"`
	Children  []node  `json:"Plans"`
}

// rows counts the rows that n and its children have handled. Unlike the statistics of a table, it includes the
// repeated scans of a result in memory.
func (n node) rows() int {
	rows := int(n.Loops * (n.Returned + n.Filtered + n.Rechecked + n.Unmatched))
	for _, child := range n.Children {
		rows += child.rows()
	}
	return rows
}

// pages also shows the entries that an index scan passes over, which no count of rows includes.
func (n node) pages() int { return n.PagesHit + n.PagesRead }

// readStatements returns the statements in the rest of log. The server logs a statement before it reports the end of
// its transaction, so there is nothing to wait for.
func readStatements(t *testing.T, log io.Reader) []statement {
	t.Helper()
	text, err := io.ReadAll(log)
	require.NoError(t, err)
	entries := bytes.Split(text, []byte(" ms  plan:\n"))[1:]
	statements := make([]statement, len(entries))
	for i, entry := range entries {
		require.NoError(t, json.NewDecoder(bytes.NewReader(entry)).Decode(&statements[i]))
	}
	return statements
}

// sum adds up a count over statements. It also returns the SQL that has the largest share.
func sum(statements []statement, count func(node) int) (total int, costliest string) {
	bySQL := map[string]int{}
	for _, s := range statements {
		n := count(s.Plan)
		total += n
		bySQL[s.SQL] += n
		if bySQL[s.SQL] > bySQL[costliest] {
			costliest = s.SQL
		}
	}
	return total, costliest
}
