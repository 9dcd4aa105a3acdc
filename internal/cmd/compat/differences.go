package main

import (
	"fmt"
	"slices"
	"strings"
)

// A difference is a released test that is expected to fail.
type difference struct {
	versions []string
	pkg      string
	test     string
	hangs    bool // it would only wait for the old result, so it is not run
}

type differences []difference

// parseDifferences reads paragraphs. Each begins with lines of the form "VERSION,VERSION PACKAGE TEST",
// and ends with the reason, which is indented. The word "hangs" may follow the test.
func parseDifferences(text string) (differences, error) {
	var all differences
	unexplained := 0 // the line of a difference whose reason has not been read
	for i, line := range strings.Split(text+"\n", "\n") {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 && unexplained > 0:
			return nil, fmt.Errorf("line %d: add an indented line that says why the old result was wrong", unexplained)
		case len(fields) == 0 || line[0] == '#':
		case line[0] == ' ' || line[0] == '\t':
			unexplained = 0
		case len(fields) == 3, len(fields) == 4 && fields[3] == "hangs":
			all = append(all, difference{versions: strings.Split(fields[0], ","), pkg: fields[1], test: fields[2], hangs: len(fields) == 4})
			unexplained = i + 1
		default:
			return nil, fmt.Errorf("line %d: want versions, a package and a test, but found %q", i+1, line)
		}
	}
	return all, nil
}

// of returns the tests of a package that are expected to fail, and those that would hang.
func (all differences) of(version, pkg string) (failing, hanging []string) {
	for _, d := range all {
		switch {
		case d.pkg != pkg || !slices.Contains(d.versions, version):
		case d.hangs:
			hanging = append(hanging, d.test)
		default:
			failing = append(failing, d.test)
		}
	}
	return failing, hanging
}
