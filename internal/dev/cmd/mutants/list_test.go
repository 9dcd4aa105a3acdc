package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each mutant must match the current code and at least one test. make mutants runs those tests.
func TestMutantsFitTheCode(t *testing.T) {
	t.Parallel()
	for _, m := range mutants {
		code, err := os.ReadFile(filepath.Join("../../../..", m.file))
		if err != nil {
			t.Errorf("%s: %v", m.name, err)
			continue
		}
		if n := bytes.Count(code, []byte(m.old)); n != 1 {
			t.Errorf("%s: %q occurs %d times in %s: update the mutant", m.name, m.old, n, m.file)
		}
		if !hasTest(t, m) {
			t.Errorf("%s: no test of %s matches %q", m.name, m.pkg, m.tests)
		}
	}
}

func hasTest(t *testing.T, m mutant) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("../../../..", strings.TrimPrefix(m.pkg, "module "), "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	name, _, _ := strings.Cut(m.tests, "/")
	wanted := regexp.MustCompile(name)
	for _, file := range files {
		code, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, rest := range strings.Split(string(code), "\nfunc Test")[1:] {
			if test, _, _ := strings.Cut(rest, "("); wanted.MatchString("Test" + test) {
				return true
			}
		}
	}
	return false
}
