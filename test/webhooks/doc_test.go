// Package webhooks runs the recipes of docs/webhooks.md in a child process, which it kills while a provider sends
// events out of order, and resends them.
package webhooks
