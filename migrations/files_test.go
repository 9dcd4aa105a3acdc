package migrations

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// tern requires consecutive versions, and Apply runs them in order.
func TestVersionAgreesWithTheFiles(t *testing.T) {
	t.Parallel()
	require.Len(t, load(DefaultSchema, inboxFiles), Version)
	for _, set := range []migrationSet{inboxFiles, featureFiles} {
		for i, m := range load(DefaultSchema, set) {
			require.Regexp(t, fmt.Sprintf(`^%03d_\w+$`, i+1), m.name)
			require.Equal(t, 1, strings.Count(m.combined, separator), m.name)
		}
	}
}

func TestFS(t *testing.T) {
	t.Parallel()
	for _, schema := range []string{"", DefaultSchema, `we"ird-Schema`} {
		combined, err := FS(schema)
		require.NoError(t, err)
		require.NoError(t, fstest.TestFS(combined, "001_processed_messages.sql"))
		split, err := SplitFS(schema)
		require.NoError(t, err)
		require.NoError(t, fstest.TestFS(split, "001_processed_messages.up.sql", "001_processed_messages.down.sql"))
	}
}

func TestTheDefaultSchemaGetsTheFilesAsTheyAre(t *testing.T) {
	t.Parallel()
	combined, err := FS("")
	require.NoError(t, err)
	for _, m := range loadAll(DefaultSchema)[:Version] {
		onDisk, err := fs.ReadFile(embedded, "sql/"+m.name+".sql")
		require.NoError(t, err)
		given, err := fs.ReadFile(combined, m.name+".sql")
		require.NoError(t, err)
		require.Equal(t, string(onDisk), string(given))
	}
}

// This fails if a file spells the schema in an unsupported way, or mentions it in a comment.
func TestEveryMentionOfTheSchemaIsReplaced(t *testing.T) {
	t.Parallel()
	for _, m := range loadAll("elsewhere") {
		require.NotContains(t, m.combined, DefaultSchema, m.name)
		require.Contains(t, m.combined, `"elsewhere".`, m.name)
		require.NotRegexp(t, `\w"elsewhere"|"elsewhere"([^.;]|\.[^a-z_])`, m.combined, m.name)
	}
}

func TestSplitFilesHoldOneDirectionAndNoAnnotation(t *testing.T) {
	t.Parallel()
	for _, m := range loadAll(DefaultSchema) {
		require.NotContains(t, m.up+m.down, "+goose", m.name)
		require.NotContains(t, m.up, "drop table", m.name)
		require.NotContains(t, m.down, "create table", m.name)
	}
}

func TestSchemaNames(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]string{
		strings.Repeat("x", 63): "",
		strings.Repeat("x", 64): "has 64 bytes; PostgreSQL allows 63",
		"a\xffb":                "not valid UTF-8",
		"a\x00b":                "control character",
		"a\nb":                  "control character",
		"{{.Schema}}":           "template",
		"a$create_schema$":      "delimiter",
		"a --b":                 "comment",
		"a--b -c- ":             "",
	} {
		_, combined := FS(name)
		_, split := SplitFS(name)
		for _, err := range []error{combined, split} {
			if cause == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, cause)
			}
		}
	}
}
