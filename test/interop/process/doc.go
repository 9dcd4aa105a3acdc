// Package process tests the ways in which docs/existing-service.md runs an app beside other servers.
package process
