package jsonbody

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

type ordinaryLine struct {
	ID       string
	Cents    int
	Discount int
}

func TestOrdinaryBodyIsParsedOnce(t *testing.T) {
	for _, body := range []string{
		`[{"cents": 5, "metadata": {}}, {"cents": 6, "error_detail": "none"}]`,
		`[{"cents": 5, "extra": {"data": 1}}, {"cents": 6, "note": "data"}]`,
		`[{"id": "only-an-id"}]`,
	} {
		text := []byte(body)
		plain := testing.AllocsPerRun(20, func() { _ = json.Unmarshal(text, new([]ordinaryLine)) })
		ours := testing.AllocsPerRun(20, func() { _, _ = Decode[[]ordinaryLine](text) })
		require.LessOrEqual(t, ours, plain+4, body)
	}
}

func TestEnvelopeAfterOrdinaryElementsIsFound(t *testing.T) {
	t.Parallel()
	for _, member := range []string{"data", "Data", "payload", "Detail"} {
		body := `[{"cents": 1}, {"cents": 2, "metadata": {}}, {"cents": 3, "` + member + `": {"cents": 4, "discount": 1}}]`
		_, err := Decode[[]ordinaryLine]([]byte(body))
		require.ErrorContains(t, err, "element 2", member)
	}
}
