package unwrap

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type wrappedReader struct{ io.Reader }

func (w *wrappedReader) Unwrap() io.Reader { return w.Reader }

func TestFindLooksBehindWrappers(t *testing.T) {
	t.Parallel()
	inner := strings.NewReader("")
	var outer io.Reader = &wrappedReader{&wrappedReader{inner}}
	found, ok := Find[io.Seeker](outer)
	require.True(t, ok)
	require.Same(t, inner, found)

	_, ok = Find[io.Closer](outer)
	require.False(t, ok)
}

func TestChainEndsBeforeNil(t *testing.T) {
	t.Parallel()
	var missing *wrappedReader
	var outer io.Reader = &wrappedReader{missing}
	require.Equal(t, []io.Reader{outer}, slices.Collect(Chain(outer)))
}

func TestChainEndsInACycle(t *testing.T) {
	t.Parallel()
	cycle := &wrappedReader{}
	cycle.Reader = cycle
	require.Len(t, slices.Collect(Chain[io.Reader](cycle)), maxDepth)
}
