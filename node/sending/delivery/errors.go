package delivery

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool/message"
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

// changeError is one of the errors above with a text that needs no prefix.
type changeError struct {
	kind error
	text message.Text
}

// targetError returns an ErrTarget. It formats like [message.Format].
func targetError(format string, args ...any) error {
	return &changeError{ErrTarget, message.Format(format, args...)}
}

// skipError returns an ErrNotSkipped. It formats like [message.Format].
func skipError(format string, args ...any) error {
	return &changeError{ErrNotSkipped, message.Format(format, args...)}
}

func (e *changeError) Error() string { return e.text.String() }

func (e *changeError) Unwrap() error { return e.kind }

func (e *changeError) Explain() (reason, remedy message.Text) { return e.text, nil }

// ErrNotChanged is returned when a file that has failed at its consumer cannot be retried or removed. The file stays.
var ErrNotChanged = errors.New("the file stays")
