package delivery

import (
	"errors"
)

// Errors of the methods that change queues.
var (
	// ErrNoQueue is returned when there is no queue of that name.
	ErrNoQueue = errors.New("no such queue")
	// ErrTarget is returned when the destination of a move is invalid.
	ErrTarget = errors.New("invalid destination")
)
