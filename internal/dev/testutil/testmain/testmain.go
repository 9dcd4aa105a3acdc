// Package testmain checks a test package's prerequisites in CI and selects test sizes.
package testmain

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

// Need is called from TestMain with the variables of the servers that the package uses. If CI=true
// and one is unset, it exits with one message instead of failing every test. Otherwise, and with
// -short, each test finds its server or skips itself.
//
// Need parses the flags. In a [Plain] run, it changes the default of -parallel.
func Need(names ...string) {
	flag.Parse()
	if Plain() {
		setDefault("test.parallel", "8") // the tests mostly wait, so the number of processors is a poor default
	}
	if testing.Short() || !checkout.CI() {
		return
	}
	for _, name := range names {
		if _, err := checkout.Lookup(name); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
	}
}
