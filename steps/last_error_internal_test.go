package steps

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/handlertx/txrules"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

func TestStoredErrorsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	const key = "00000000-0000-8000-8000-000000000001"
	for text, want := range map[string]lastError{
		"":        {},
		"timeout": {kind: callFailed},
		"the message may have run before the database was restored": {kind: callAssumed},
		"compensation due":                                                   {kind: undoDue},
		"compensation due with the key " + key:                               {kind: undoPermitted, undoKey: key},
		"compensation due with the key " + key + ": declined":                {kind: undoDue, undoKey: key},
		"compensation due with the key edited":                               {kind: undoDue},
		"compensation sent with the key " + key:                              {kind: undoSent, undoKey: key},
		"compensation sent with the key " + key + ": " + txrules.WriteInStep: {kind: undoSent, undoKey: key, triedToWrite: true},
	} {
		want.text = text
		require.Equal(t, want, parseLastError(text))
		last := want.asLast()
		require.Equal(t, want.kind, last.kind)
		require.Equal(t, want.kind == callFailed, last.isLast)
		require.Equal(t, last, last.asLast())
	}
}

func FuzzErrorColumn(f *testing.F) {
	f.Add("", false)
	f.Add(sentPrefix+"x", true)
	f.Add(dueWithKeyPrefix+firstKey(steprow.StepID{}), false)
	f.Fuzz(func(t *testing.T, text string, strict bool) {
		saved := row{lastError: parseLastError(text + "."), result: []byte("1"), source: steprow.Entered} // the dot ends any lookalike of a note
		if strict {
			saved.source = steprow.EnteredStrict
		}
		loaded := row{result: saved.result}
		loaded.setErrorColumn(saved.errorColumn())
		require.Equal(t, saved, loaded)
	})
}
