// Package loops tests the loops of docs/existing-service.md with the real client libraries.
package loops
