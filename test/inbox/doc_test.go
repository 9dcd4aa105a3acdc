// Package inbox_test tests package inbox through its public API, on real servers.
package inbox_test
