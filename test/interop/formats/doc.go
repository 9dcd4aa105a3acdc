// Package formats tests the decoders of docs/messages.md with the real libraries.
package formats
