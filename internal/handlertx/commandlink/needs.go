// Package commandlink has what package command tells the app, the runner and package steps, beyond their public API.
package commandlink

import (
	"time"

	"github.com/ackafter/ackafter/internal/util/unwrap"
)

// Needs is what a handler needs of its consumer. The zero value describes an ordinary handler.
type Needs struct {
	// CallTimeout is the greatest timeout of the handler's calls, or zero if it makes none.
	CallTimeout time.Duration

	// IsQueue means that the handler is that of a command.Queue. Its messages lack a key only on purpose, and a timer
	// with a known ID is a copy like any other. The remaining fields are set only for a queue.
	IsQueue bool
	// Owner tells the queue from that of another service with the same name.
	Owner Owner
	// Prepared lists the commands that have a Prepare.
	Prepared []PreparedCommand
}

// Owner is the service to which a queue belongs. A heartbeat stores it, so its JSON is stored data. It is zero if it is unknown.
type Owner struct {
	// Service is command.Queue.Service, or the package that declares the queue's commands.
	Service string `json:"service,omitempty"`
	// Program is the import path of the package main. It is empty if the program has set Service.
	Program string `json:"program,omitempty"`
}

// PreparedCommand is a command whose call has a Prepare.
type PreparedCommand struct{ Name, Step string }

// Declarer is a handler that has Needs.
type Declarer interface{ Needs() Needs }

// NeedsOf returns the needs of handler, or of the handler that it wraps.
func NeedsOf[H any](handler H) Needs {
	if declarer, ok := unwrap.Find[Declarer](handler); ok {
		return declarer.Needs()
	}
	return Needs{}
}
