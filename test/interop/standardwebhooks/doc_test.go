// Package standardwebhooks tests package webhook against the reference library of Standard Webhooks.
package standardwebhooks
