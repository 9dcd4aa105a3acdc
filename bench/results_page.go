package main

import (
	"fmt"
	"maps"
	"os"
	"strings"
)

// The text between two markers is generated. The rest of a page is maintained manually.
const (
	blockBegin = "<!-- begin generated: make bench, %s -->\n"
	blockEnd   = "<!-- end generated -->\n"
)

func pagePaths() []string {
	return []string{"README.md", "../README.md", "../docs/scaling.md", "../docs/peers.md"}
}

// writeManual updates every page and chart that shows results.
func writeManual(all results) error {
	files, err := renderManual(all)
	if err != nil {
		return err
	}
	for path, text := range files {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// renderManual returns the text of each page and chart by its path.
func renderManual(all results) (map[string]string, error) {
	files := map[string]string{}
	blocks := allBlocks(all)
	for _, path := range pagePaths() {
		page, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		files[path], err = replaceBlocks(string(page), blocks)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	for _, c := range allCharts() {
		files[c.path] = c.svg(all)
	}
	return files, nil
}

// allBlocks returns the text of each generated block by its name.
func allBlocks(all results) map[string]string {
	blocks := fullBlocks(all)
	maps.Copy(blocks, plainBlocks(all))
	return blocks
}

// replaceBlocks replaces those of the blocks that page has.
func replaceBlocks(page string, blocks map[string]string) (string, error) {
	for name, text := range blocks {
		begin := fmt.Sprintf(blockBegin, name)
		before, rest, found := strings.Cut(page, begin)
		if !found {
			continue
		}
		_, after, found := strings.Cut(rest, blockEnd)
		if !found {
			return "", fmt.Errorf("the marker %q must be followed by %q", begin, blockEnd)
		}
		page = before + begin + text + blockEnd + after
	}
	return page, nil
}
