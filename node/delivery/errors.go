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
	// ErrNotSkipped is returned when a queue is not ordered, or its first file is not the one to skip.
	ErrNotSkipped = errors.New("nothing was skipped")
)

// targetError is an ErrTarget whose text needs no prefix.
type targetError string

// Error returns the text.
func (e targetError) Error() string { return string(e) }

// Unwrap returns ErrTarget.
func (targetError) Unwrap() error { return ErrTarget }

// skipError is an ErrNotSkipped whose text needs no prefix.
type skipError string

// Error returns the text.
func (e skipError) Error() string { return string(e) }

// Unwrap returns ErrNotSkipped.
func (skipError) Unwrap() error { return ErrNotSkipped }
