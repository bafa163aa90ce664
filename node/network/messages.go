package network

import (
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// rewordedError is an error with a clearer message. It still matches the errors that its cause does.
type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }

// reword returns err with the message that edit derives from it, or nil if err is nil.
func reword(err error, edit func(string) string) error {
	if err == nil {
		return nil
	}
	if text := edit(err.Error()); text != err.Error() {
		return &rewordedError{text, err}
	}
	return err
}

// shorten removes socket details from the message of a failed request to another node, which names
// the node already. It also puts joined errors on one line.
func shorten(err error) error {
	return reword(err, func(string) string { return strings.ReplaceAll(dial.Cause(err), "\n", "; ") })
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
	return reword(err, func(text string) string {
		for _, m := range storedMessages {
			text = m.pattern.ReplaceAllString(text, m.replacement)
		}
		return text
	})
}

// ownerSuffix matches the stored message for a collector id that another node owns.
var ownerSuffix = regexp.MustCompile(`^(taken: collector id \S+ belongs to node )(\S+)$`)

// nameOwner replaces the node id in an error about a taken collector id by the node's name.
func nameOwner(err error, name func(nodeID string) string) error {
	return reword(err, func(text string) string {
		if parts := ownerSuffix.FindStringSubmatch(text); parts != nil {
			return parts[1] + name(parts[2])
		}
		return text
	})
}
