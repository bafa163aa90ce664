package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// clientRequest describes one request of a Client.
type clientRequest struct {
	method, path string
	body         io.Reader     // optional
	contentType  string        // of body
	out          any           // receives a JSON response; optional
	wait         time.Duration // how long the node may hold the request on purpose
	mayBeEmpty   bool          // 204 is a valid response although out is set
	brief        bool          // use the short form of the token, and omit optional headers
	impliesGzip  bool          // the node may compress the response without Accept-Encoding
	clock        time.Time     // for HeaderClock; optional
}

type responseTimeKey struct{}

// WithResponseTime returns a context that makes a [Client] give up on a node that takes longer than
// d to process a request, instead of 30 s. It suits callers that can use another node. Time that
// the request and the response spend on the link does not count.
func WithResponseTime(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, responseTimeKey{}, d)
}

// WithLANTimeout returns a context for a series of requests that must end promptly on a LAN, and must
// also work on a slow link. The context ends when timeout has passed since the first attempt to
// connect, unless a connection has shown that the node is distant. Each request to a distant node
// fails only after timeout without progress; see [WithResponseTime]. In both cases the request's error
// is [context.DeadlineExceeded]. A name lookup has its own limit.
func (c *Client) WithLANTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	start := sync.OnceFunc(func() {
		timer := time.AfterFunc(timeout, func() {
			if !c.access.From.Measured(c.hostPort).Distant() {
				cancel(context.DeadlineExceeded)
			}
		})
		context.AfterFunc(ctx, func() { timer.Stop() })
	})
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(_, _ string) { start() },
		GotConn:      func(httptrace.GotConnInfo) { start() }, // a pooled connection
	})
	return WithResponseTime(traced, timeout), func() { cancel(nil) }
}

// withTimeout returns the context for one request. The argument "wait" is how long the node may
// delay its response on purpose, as in a long poll, and is added to the timeout.
func (c *Client) withTimeout(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	timeout, ok := ctx.Value(responseTimeKey{}).(time.Duration)
	if !ok {
		timeout = responseTimeout
	}
	if wait > 0 && !c.access.From.Measured(c.hostPort).Near {
		timeout += distantWaitSlack
	}
	return dial.WithResponseTimeout(ctx, wait+timeout)
}

// call sends one request and decodes a 2xx response into out, unless out is nil.
func (c *Client) call(ctx context.Context, method, path string, in, out any, wait time.Duration) error {
	req := clientRequest{method: method, path: path, out: out, wait: wait}
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
		req.body = bytes.NewReader(b)
		req.contentType = "application/json"
	}
	_, err := c.exchange(ctx, req)
	return err
}

// exchange sends a request and reads the whole response. It returns the response without its body.
func (c *Client) exchange(ctx context.Context, req clientRequest) (*http.Response, error) {
	ctx, cancel := c.withTimeout(ctx, req.wait)
	defer cancel()
	resp, err := c.do(ctx, req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	limit := int64(MaxResponseBytes)
	if c.isSite && resp.StatusCode/100 != 2 {
		limit = maxProblemBytes
	}
	var read bytes.Buffer
	if err := copyBounded(&read, resp.Body, limit); err != nil {
		return nil, fmt.Errorf("%s %s at %s: read response: %w", req.method, req.path, c.base, err)
	}
	data := read.Bytes()
	if resp.StatusCode == http.StatusInternalServerError && len(data) == 0 {
		return nil, fmt.Errorf("%s %s at %s: %w", req.method, req.path, c.base, errEmpty500)
	}
	if resp.StatusCode/100 != 2 {
		return nil, withLocalClock(ReadProblem(resp.StatusCode, resp.Header, data), resp.Header)
	}
	if index, err := strconv.ParseUint(resp.Header.Get(HeaderIndex), 10, 64); err == nil && req.method != http.MethodGet {
		TellIndex(ctx, index)
	}
	isEmpty := req.mayBeEmpty && resp.StatusCode == http.StatusNoContent
	if req.out == nil || isEmpty {
		return resp, nil
	}
	err = DecodeFrom(c, data, req.out)
	if errors.Is(err, ErrResponseTooLarge) {
		return nil, fmt.Errorf("%s %s at %s: %w", req.method, req.path, c.base, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s at %s: %w: %w", req.method, req.path, c.base, ErrForeign, err)
	}
	return resp, nil
}

// do sends a request. The caller closes the response body.
func (c *Client) do(ctx context.Context, r clientRequest) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, c.base+r.path, r.body)
	if err != nil {
		return nil, err
	}
	if r.body != nil {
		req.Header.Set("Content-Type", r.contentType)
	}
	if r.contentType == typeSnapshot {
		req.Header.Set("Expect", "100-continue") // avoids sending the body of a rejected request
	}
	if r.brief {
		req.Header.Set("User-Agent", "")
	}
	if !r.impliesGzip && r.method != http.MethodHead {
		req.Header.Set("Accept-Encoding", "gzip") // tables compress well
	}
	if !r.clock.IsZero() {
		req.Header.Set(HeaderClock, strconv.FormatInt(r.clock.Unix(), 10))
	}
	c.access.Run.AddTo(req.Header)
	markForwarded(req)
	if c.access.AwaitsElection && r.method != http.MethodGet {
		req.Header.Set(headerAwaitElection, "?1")
	}
	if ctx.Value(resolvedKey{}) != nil {
		req.Header.Set(HeaderResolved, "?1")
	}
	c.access.authorize(req, r.brief)
	resp, err := c.http.Do(req)
	if err != nil {
		// The url.Error around it would repeat the method and the address.
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		return nil, &requestError{addr: c.base, cause: err, unreachable: ctx.Err() == nil}
	}
	if at, err := http.ParseTime(resp.Header.Get("Date")); err == nil && req.URL.Scheme == "https" && c.access.OnMemberTime != nil {
		c.access.OnMemberTime(at)
	}
	if strings.EqualFold(resp.Header.Get("Content-Encoding"), "gzip") {
		resp.Body = &gzipBody{ReadCloser: resp.Body}
		resp.ContentLength = -1
	}
	return resp, nil
}

// gzipBody decompresses the body of a response. The transport could do that only by adding Accept-Encoding to every
// request, which would be a twentieth of an idle site's traffic.
type gzipBody struct {
	io.ReadCloser
	plain *gzip.Reader // nil until the first Read
}

// Read implements [io.Reader].
func (b *gzipBody) Read(p []byte) (int, error) {
	if b.plain == nil {
		plain, err := gzip.NewReader(b.ReadCloser)
		if err != nil {
			return 0, err
		}
		b.plain = plain
	}
	return b.plain.Read(p)
}

// notableSkew is the difference between the local clock and a node's clock above which an error
// mentions the local time. The validation of tokens tolerates smaller differences.
const notableSkew = 5 * time.Minute

// withLocalClock adds the local time to the rejection of a token if the node's clock differs. The
// rejection of an expired token already has the node's time.
func withLocalClock(p *Problem, h http.Header) *Problem {
	at, err := http.ParseTime(h.Get("Date"))
	if err == nil && p.Status == http.StatusUnauthorized && time.Since(at).Abs() > notableSkew {
		p.Detail += fmt.Sprintf(" (the clock of this machine shows %s)", time.Now().UTC().Format(time.RFC3339))
	}
	return p
}

// copyBounded copies r to w. It returns ErrResponseTooLarge if r has more than limit bytes.
func copyBounded(w io.Writer, r io.Reader, limit int64) error {
	n, err := io.Copy(w, io.LimitReader(r, limit+1))
	if err != nil {
		return err
	}
	if n > limit {
		return fmt.Errorf("%w: it exceeds the limit of %d bytes", ErrResponseTooLarge, limit)
	}
	return nil
}

// get fetches one JSON document.
func get[T any](ctx context.Context, c *Client, path string) (T, error) {
	var out T
	err := c.call(ctx, http.MethodGet, path, nil, &out, 0)
	return out, err
}

// post requests a bulk change, with the longer timeout bulkTimeout.
func post[T any](ctx context.Context, c *Client, path string, in any) (T, error) {
	var out T
	err := c.call(ctx, http.MethodPost, path, in, &out, bulkTimeout)
	return out, err
}

// change sends a request, with the argument "in" as its JSON body unless that is nil, and ignores
// the body of a successful response.
func (c *Client) change(ctx context.Context, method, path string, in any) error {
	return c.call(ctx, method, path, in, nil, 0)
}

// stream sends a request and passes the body of a 200 response to read. Only the response's header has
// a timeout, because both sides may take any time for the body.
func (c *Client) stream(ctx context.Context, req clientRequest, read func(io.Reader) error) error {
	ctx, timer, cancel := dial.WithResponseTimer(ctx, req.wait+2*responseTimeout)
	defer cancel()
	resp, err := c.do(ctx, req)
	timer.Close()
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return responseProblem(resp)
	}
	return read(resp.Body)
}

// postAndFollow reads a response with one state on each line, and returns the last state. wait is as in clientRequest.
func postAndFollow[Request, State any](
	ctx context.Context,
	c *Client,
	path string,
	r Request,
	wait time.Duration,
	isDone func(State) bool,
	progress func(State),
) (state State, err error) {
	body, err := json.Marshal(r)
	if err != nil {
		return state, fmt.Errorf("encode request: %w", err)
	}
	req := clientRequest{method: http.MethodPost, path: path, body: bytes.NewReader(body), contentType: "application/json", wait: wait}
	err = c.stream(ctx, req, func(body io.Reader) error {
		for dec := json.NewDecoder(body); ; progress(state) {
			var next State
			if err := dec.Decode(&next); err != nil {
				return incomplete(err)
			}
			state = next
			if isDone(state) {
				return nil
			}
		}
	})
	return state, err
}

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

// nameTimeout limits the request for a node's name on a LAN, so that a busy node delays a change only briefly.
const nameTimeout = 2 * time.Second

// readingPosts has the paths whose POST changes nothing that outlasts a session.
var readingPosts = []string{"/v1/wait", "/v1/watch", "/v1/certificate", "/v1/login-links"}

// OnFirstChange makes the client call reached once, when the node first responds to a request for a change. A dry run
// and a rejection count. The client asks for the node's name before that request, because the change may stop the node;
// ctx limits that query. The name is empty if the query fails. Call OnFirstChange before the first request.
func (c *Client) OnFirstChange(ctx context.Context, reached func(name string)) {
	c.http.Transport = &changeWatcher{
		Transport: c.http.Transport.(*http.Transport),
		reached:   reached,
		name: sync.OnceValue(func() string {
			ctx, cancel := c.WithLANTimeout(ctx, nameTimeout)
			defer cancel()
			status, _ := c.Status(ctx) // the change reports its own failure
			return status.Name
		}),
	}
}

// changeWatcher is the transport of a client after [Client.OnFirstChange].
type changeWatcher struct {
	*http.Transport
	name    func() string
	reached func(name string)
	once    sync.Once
}

// RoundTrip implements http.RoundTripper.
func (w *changeWatcher) RoundTrip(req *http.Request) (*http.Response, error) {
	isRead := req.Method == http.MethodGet || req.Method == http.MethodHead || slices.Contains(readingPosts, req.URL.Path)
	if isRead {
		return w.Transport.RoundTrip(req)
	}
	name := w.name()
	resp, err := w.Transport.RoundTrip(req)
	if err == nil {
		w.once.Do(func() { w.reached(name) })
	}
	return resp, err
}
