package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
)

// ErrNoNode is returned when a [Client] gets no response from its address. The node is not running,
// or listens on another address.
var ErrNoNode = errors.New("cannot reach the node")

// errEmpty500 stands for an empty 500, which the Node.js network server sends for every error,
// including an unknown path. A Go node always gives a reason.
var errEmpty500 = fmt.Errorf("%w: status 500 with an empty body", ErrForeign)

// responseProblem reads an error response. If the body is unreadable, the error still has the status.
func responseProblem(resp *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblemBytes))
	return ReadProblem(resp.StatusCode, resp.Header, body)
}

// requestError is the error of a request that got no response. Its text has the address once and a
// short cause. The complete error is available to errors.Is and errors.As.
type requestError struct {
	addr        string
	cause       error
	unreachable bool // false if the request ended with its context
}

func (e *requestError) Error() string {
	if e.unreachable {
		return fmt.Sprintf("%v at %s (%s)", ErrNoNode, e.addr, shortCause(e.cause))
	}
	return fmt.Sprintf("no response from the node at %s (%s)", e.addr, shortCause(e.cause))
}

func (e *requestError) Is(target error) bool { return e.unreachable && target == ErrNoNode }
func (e *requestError) Unwrap() error        { return e.cause }

// shortCause describes a network error without the operations and addresses that package net adds,
// for example as "connection refused". It keeps the text of any other error, because an error from
// authentication includes its remedy.
func shortCause(err error) string {
	if failed, ok := errors.AsType[*requestError](err); ok {
		err = failed.cause
	}
	text := err.Error()
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return strings.Replace(text, op.Error(), opCause(op), 1)
	}
	if errors.Is(err, io.EOF) {
		return strings.Replace(text, io.EOF.Error(), "connection closed", 1)
	}
	return strings.Replace(text, context.DeadlineExceeded.Error(), "timeout", 1)
}

func opCause(op *net.OpError) string {
	if dns, ok := errors.AsType[*net.DNSError](op); ok {
		return fmt.Sprintf("cannot resolve %s: %s", dns.Name, dns.Err)
	}
	if op.Timeout() {
		return "timeout"
	}
	if errno, ok := errors.AsType[syscall.Errno](op); ok {
		return errno.Error()
	}
	return op.Err.Error()
}
