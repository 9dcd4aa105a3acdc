package docs

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each section of the reference begins with the name of a type, and the first column of its tables
// lists exactly the fields of that type.
func TestConfigurationReferenceListsEveryField(t *testing.T) {
	t.Parallel()
	directories := map[string]string{"ackafter": ".", "kafka": "brokers/kafka", "rabbitmq": "brokers/rabbitmq", "push": "brokers/push"}
	subject := regexp.MustCompile("^.*\n\n`(\\w+)\\.(\\w+)` is ")
	firstColumn := regexp.MustCompile("(?m)^\\| (`.*?) \\|")
	name := regexp.MustCompile(`\w+`)

	sections := strings.Split(page(t, "docs/configuration.md"), "\n## ")[1:]
	require.NotEmpty(t, sections)
	for _, section := range sections {
		m := subject.FindStringSubmatch(section)
		require.NotNil(t, m, "the section must begin with the name of a type: %.40s", section)
		pkg, typeName := m[1], m[2]
		dir, ok := directories[pkg]
		if !ok {
			dir = pkg
		}

		var declared, listed []string
		for _, exportedName := range exported(t, filepath.Join(root, dir)) {
			if field, ok := strings.CutPrefix(exportedName, typeName+"."); ok {
				declared = append(declared, field)
			}
		}
		for _, cell := range firstColumn.FindAllStringSubmatch(section, -1) {
			listed = append(listed, name.FindAllString(cell[1], -1)...)
		}
		require.NotEmpty(t, declared, "%s.%s has no fields", pkg, typeName)
		assert.ElementsMatch(t, declared, listed, "list A has the fields of %s.%s, and list B those in docs/configuration.md", pkg, typeName)
	}
}
