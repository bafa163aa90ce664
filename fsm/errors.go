package fsm

import (
	"errors"
	"fmt"
	"strings"
)

// Errors returned for commands and snapshots. A failed command leaves the state unchanged and
// returns the same error on every replica. Apply wraps the error with details and returns it in the
// Outcome.
var (
	// ErrInvalid is returned for an invalid command, such as one with a malformed name. Retrying
	// does not help.
	ErrInvalid = errors.New("invalid")
	// ErrNotFound is returned when the cluster, collector, node or token does not exist.
	ErrNotFound = errors.New("not found")
	// ErrTaken is returned when an id or address is already in use.
	ErrTaken = errors.New("taken")
	// ErrInUse is returned for an attempt to remove a cluster that has collectors.
	ErrInUse = errors.New("in use")
	// ErrNoPort is returned when no port is left for a collector.
	ErrNoPort = errors.New("no free port")
	// ErrUnknownCommand is returned for a command that is corrupt or from a newer release. The node
	// must stop, because skipping the command would make this replica diverge permanently.
	ErrUnknownCommand = errors.New("unknown command")
	// ErrBadSnapshot is returned when a snapshot is corrupt, incomplete or in a newer format. The
	// state is unchanged.
	ErrBadSnapshot = errors.New("bad snapshot")
)

// failure is a sentinel error and a message in a form that a snapshot can store, so that a retried
// request gets the same error after a restore.
type failure struct {
	Code string `json:"code"` // a key of failureCodes
	Text string `json:"text"`
}

// Error returns the message.
func (f *failure) Error() string { return f.Text }

// Unwrap returns the sentinel error.
func (f *failure) Unwrap() error { return failureCodes[f.Code] }

// failureCodes lists the sentinel errors that a command can return. The codes are stored in
// snapshots and must never change.
var failureCodes = map[string]error{
	"invalid":   ErrInvalid,
	"not-found": ErrNotFound,
	"taken":     ErrTaken,
	"in-use":    ErrInUse,
	"no-port":   ErrNoPort,
}

// maxFailureBytes limits the length of a failure message, which is stored in the state and may quote
// untrusted input.
const maxFailureBytes = 500 // bytes

// fail returns the error for a rejected command. Its text is stored in the replicated state, so the
// messages that Apply produces must never be reworded. That includes those of CheckIdent and
// CheckAddress. Package node/network rewords unclear messages before it shows them to an operator.
func fail(sentinel error, format string, args ...any) error {
	text := fmt.Sprintf("%s: %s", sentinel, fmt.Sprintf(format, args...))
	if len(text) > maxFailureBytes {
		text = strings.ToValidUTF8(text[:maxFailureBytes], "")
	}
	for code, err := range failureCodes {
		if errors.Is(sentinel, err) {
			return &failure{Code: code, Text: text}
		}
	}
	panic(fmt.Sprintf("fsm: %q has no code", sentinel))
}
