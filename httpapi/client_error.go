package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// ErrNoNode is returned when a [Client] gets no response from its address. The node is not running,
// or listens on another address.
var ErrNoNode = errors.New("cannot reach the node")

// ErrResponseTooLarge is returned when a response exceeds a limit, which the error names.
var ErrResponseTooLarge = errors.New("the response is too large")

// These errors are returned when an untrusted response has JSON that no node writes.
var (
	errResponseEncoding = errors.New("the response is not valid UTF-8")
	errFieldSpelling    = errors.New("the name of a field in the response is not in lower-case ASCII")
)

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

// shortCause describes why a request got no response, for example as "connection refused".
func shortCause(err error) string {
	if failed, ok := errors.AsType[*requestError](err); ok {
		err = failed.cause
	}
	return dial.Cause(err)
}
