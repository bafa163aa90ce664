package apierror

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
)

// apiErrors maps the errors of fsm and consensus to those of the admin API.
var apiErrors = []struct{ inner, api error }{
	{fsm.ErrInvalid, httpapi.ErrInvalid},
	{fsm.ErrNotFound, httpapi.ErrNotFound},
	{fsm.ErrTaken, httpapi.ErrConflict},
	{fsm.ErrInUse, httpapi.ErrConflict},
	{fsm.ErrNoPort, httpapi.ErrNoPort},
	{fsm.ErrBadSnapshot, httpapi.ErrBadSnapshot},
	{consensus.ErrOutdated, httpapi.ErrOutdated},
	{consensus.ErrQuorum, httpapi.ErrQuorumRisk},
	{consensus.ErrUnknownServer, httpapi.ErrNotFound},
	{consensus.ErrWrongNetwork, httpapi.ErrWrongNetwork},
	{consensus.ErrTooLarge, httpapi.ErrBadSnapshot},
	{consensus.ErrNoState, httpapi.ErrNotInNetwork},
	{consensus.ErrUnavailable, httpapi.ErrNoQuorum},
	{consensus.ErrClosed, httpapi.ErrUnavailable},
}

// mappedError is an internal error that also matches an API error. It keeps the internal message,
// because both errors mean the same.
type mappedError struct {
	error
	api error
}

// Unwrap returns the API error and the internal error.
func (r mappedError) Unwrap() []error { return []error{r.api, r.error} }

// From returns an error that matches both err and its counterpart in the admin API. It returns err itself if there
// is no counterpart.
func From(err error) error {
	for _, e := range apiErrors {
		if errors.Is(err, e.inner) {
			return mappedError{rewordStored(err), e.api}
		}
	}
	if _, ok := errors.AsType[*consensus.NotLeaderError](err); ok {
		return fmt.Errorf("%w: %w", httpapi.ErrNoLeader, err)
	}
	return err
}

// rewordedError is an error with a clearer message. It still matches the errors that its cause does.
type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }

func (e *rewordedError) Unwrap() error { return e.cause }

// Reword returns err with the message that edit derives from it, or nil if err is nil.
func Reword(err error, edit func(string) string) error {
	if err == nil {
		return nil
	}
	if text := edit(err.Error()); text != err.Error() {
		return &rewordedError{text, err}
	}
	return err
}

// storedMessages rewords unclear messages of package fsm for display. fsm cannot change them,
// because they are part of the replicated state.
var storedMessages = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(`^invalid: mode key needs a key: .*`), "invalid: mode key needs a key: a regular expression whose first group extracts the routing key from the file name"},
	{regexp.MustCompile(`^invalid: a key goes with mode key, and this cluster's is`), "invalid: the key setting requires mode key, but this cluster's mode is"},
	{regexp.MustCompile(`^invalid: failover_after of (\S+) ms$`), "invalid: failover_after of $1 ms is out of range; the maximum is 7 days"},
	{regexp.MustCompile(`^invalid: maker of`), "invalid: token creator's name of"},
	{regexp.MustCompile(`^invalid: the token would end at (\S+), and it is (\S+): .*`), "invalid: the token would expire at $1, but the time is already $2; if that time is wrong, correct the clocks of the nodes"},
	{regexp.MustCompile(`^no free port: none from (\d+) on is free at (\S+)$`), "no free port: all ports from $1 upward are in use at $2"},
}

// rewordStored returns an error of package fsm with a message for display.
func rewordStored(err error) error {
	return Reword(err, func(text string) string {
		for _, m := range storedMessages {
			text = m.pattern.ReplaceAllString(text, m.replacement)
		}
		return text
	})
}
