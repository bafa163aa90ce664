package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// AdminProblem is like [ProblemOf] for the admin API, whose callers are operators. It also explains the
// failures of disks and of other nodes, so that only a bug has the code "internal". Collectors do not use
// it, because a sender decides by the code whether a file may have been published.
func AdminProblem(err error) *Problem {
	p := problemOf(err)
	if _, complete := errors.AsType[*Problem](err); complete {
		return p
	}
	unknown := p.Code == codeInternal
	cause := diskCause(err)
	switch {
	case errors.Is(err, context.Canceled):
		return p
	case errors.Is(p, ErrUnavailable), unknown && isPeerFailure(err):
		return Problemf(ErrUnavailable, "%s", unavailableText(err))
	case errors.Is(p, spool.ErrFull), unknown && (errors.Is(cause, syscall.ENOSPC) || errors.Is(cause, syscall.EDQUOT)):
		return Problemf(spool.ErrFull, "a disk of the node is full: %s; free some space and repeat the request", withoutPath(err))
	case errors.Is(p, spool.ErrIO), unknown && cause != nil:
		return Problemf(spool.ErrIO, "a disk operation failed on the node: %s; the node's log names the file", withoutPath(err))
	}
	return p
}

// OrUnavailable returns err if the admin API has a code for it, and otherwise wraps it in ErrUnavailable.
// It is for operations on an outbox or inbox, all of whose errors describe the state of that spool.
func OrUnavailable(err error) error {
	if err == nil || AdminProblem(err).Code != codeInternal {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// isPeerFailure reports whether another node did not respond, or sent an unusable response.
func isPeerFailure(err error) bool {
	_, network := errors.AsType[*net.OpError](err)
	_, request := errors.AsType[*requestError](err)
	isUnusable := errors.Is(err, ErrForeign) || errors.Is(err, ErrBadTable)
	return network || request || errors.Is(err, ErrNoNode) || isUnusable
}

// diskCause returns the system's error of a failed file operation in err, or nil.
func diskCause(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return failed.Err
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return nil
}

// unavailableText is like withoutPath, but keeps the structure of a message from which nothing must be removed.
func unavailableText(err error) message.Text {
	text := trimSentinel(err, ErrUnavailable)
	safe := withoutPath(err)
	if text.String() != safe {
		return message.Of(safe)
	}
	return text
}

// withoutPath returns the first line of the text of err, without the path of a failed file operation and
// without the details of a socket.
func withoutPath(err error) string {
	text := dial.Cause(err)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		text = strings.Replace(text, failed.Error(), failed.Err.Error(), 1)
	}
	if failed, ok := errors.AsType[*os.LinkError](err); ok {
		text = strings.Replace(text, failed.Error(), failed.Err.Error(), 1)
	}
	text, _, _ = strings.Cut(text, "\n")
	return strings.TrimPrefix(text, ErrUnavailable.Error()+": ")
}
