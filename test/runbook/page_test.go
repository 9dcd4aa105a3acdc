//go:build unix

package runbook

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The titles of the stages that need more than their commands.
const (
	restoreStage = "Stop the workers, and restore the database"
	statusStage  = "Start the workers, and follow the status"
	resendStage  = "Have producers resend"
	endStage     = "End the recovery"
)

// stage is a numbered section of the runbook.
type stage struct {
	title    string   // its heading, without the number
	commands []string // its shell blocks
}

// section returns the text below a heading of the page, up to the next heading.
func section(t *testing.T, heading string) string {
	t.Helper()
	return sectionOf(t, "restores.md", heading)
}

func page(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + file)
	require.NoError(t, err)
	return string(text)
}

func sectionOf(t *testing.T, file, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(page(t, file), "## "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n##")
	return text
}

func shellBlocks(text string) []string { return codeBlocks("sh", text) }

func codeBlocks(language, text string) (blocks []string) {
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

func stages(t *testing.T) (all []stage) {
	t.Helper()
	headings := regexp.MustCompile(`(?m)^### (Stage \d+: (.*))`).FindAllStringSubmatch(page(t, "restores.md"), -1)
	require.NotEmpty(t, headings)
	for _, heading := range headings {
		all = append(all, stage{title: heading[2], commands: shellBlocks(section(t, heading[1]))})
	}
	return all
}
