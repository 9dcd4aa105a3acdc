package commitmeta

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// test/compat keeps the metadata that the commit of each stored format has left in Kafka.
func TestEveryWordOfStoredMetadataIsRead(t *testing.T) {
	t.Parallel()
	names, err := filepath.Glob("../../../test/compat/testdata/formats/*.json")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	for _, name := range names {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		stored := regexp.MustCompile(`"metadata": "(.+)"`).FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, stored, name)
		for _, metadata := range stored {
			require.Equal(t, metadata[1], Parse(metadata[1]).Encode(), name)
		}
	}
}
