package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// maxResponseBytes limits the size of a receipt or problem document that a sender reads.
	maxResponseBytes = 64 << 10
	// legacySuccess is the response body that identifies the Node.js collector.
	legacySuccess = "success"
	// resumeAbove is the size in bytes above which resuming a body is cheaper than sending it again.
	resumeAbove = 8 << 10
)

var (
	// errResponseTimeout is the cancellation cause of a request whose response timed out.
	errResponseTimeout = errors.New("response timed out")
	// errBodyStarted prevents the transport from resending a partly sent body. The collector may have
	// kept a part from which to resume.
	errBodyStarted = errors.New("connection closed while the body was being sent")
)

// exchange is one request that carries files, with its body, progress and timer. The transport's
// goroutines read the body.
type exchange struct {
	body    io.Reader
	size    int64         // of body
	trailer http.Header   // sent after the body, with its content at that time; nil for none
	timeout time.Duration // response timeout, counted from the arrival of the request
	access  httpapi.Access
	peer    *peer
	maxRead int // the most bytes to read from body at a time; 0 for no limit
	// mayResume reports that the collector may reject the body in favor of a partial upload or the whole file.
	mayResume bool
	// noReplay forbids the transport to send the request twice. The Node.js collector crashes if
	// the same name arrives again within milliseconds.
	noReplay bool

	caller context.Context
	ctx    context.Context // of the request; canceled by caller, timer or end
	cancel context.CancelCauseFunc
	timer  *dial.StallTimer

	try       atomic.Pointer[try] // nil until the transport has chosen a connection
	exposed   atomic.Bool         // the peer may have part of the body, or all of an empty one
	left      atomic.Int64        // body bytes that the transport has not read yet
	written   atomic.Bool         // the whole request is written to the connection; may be long after left is 0
	repeated  atomic.Bool         // the body was exposed on an earlier connection, which gave no response
	responded atomic.Bool         // resp is set
	reading   sync.WaitGroup      // done when the transport has stopped reading the body
	readErr   error               // error from reading the local file; valid after reading is done
	resp      *http.Response
}

// try is the use of one connection by an exchange.
type try struct {
	conn      *dial.Conn    // nil in tests
	retired   bool          // conn was closed before the request, so nothing reaches the peer
	continued chan struct{} // closed when 100 Continue arrives
	// waitingSince is when the response timeout was last started.
	waitingSince atomic.Pointer[time.Time]
}

// send sends a request and returns when the response headers have arrived. The caller must then
// call end. An error is a *link.Error and means that the exchange has already ended.
//
// A collector may close an idle connection just as the transport reuses it. The transport then
// retries on another connection if the body is small or has not been started.
func (x *exchange) send(ctx context.Context, via *http.Transport, req *http.Request) error {
	x.caller = ctx
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	x.timer = dial.NewStallTimer(x.timeout, func() { x.cancel(errResponseTimeout) })
	x.timer.Busy = x.sending
	err := x.setBody(req)
	if err != nil {
		return x.failed(req.Host, err)
	}
	x.resp, err = x.roundTrip(via, req.WithContext(httptrace.WithClientTrace(x.ctx, x.trace())))
	if err != nil {
		return x.failed(req.Host, err)
	}
	x.peer.observe(x.resp)
	x.responded.Store(true)
	x.startTimer()
	return nil
}

// roundTrip sends the request, and repeats it if the server declines compression. Such a server has
// processed nothing, so the declined try does not expose the body.
func (x *exchange) roundTrip(via *http.Transport, req *http.Request) (*http.Response, error) {
	left := x.left.Load()
	for {
		resp, err := via.RoundTrip(req)
		if !errors.Is(err, compress.ErrDeclined) {
			return resp, err
		}
		x.reading.Wait()
		x.exposed.Store(x.repeated.Load())
		if x.left.Load() != left { // a large body cannot be read twice
			return nil, err
		}
		again := *req
		again.Body, err = req.GetBody()
		if err != nil {
			return nil, err
		}
		req = &again
	}
}

// setBody sets the request's body. A small body is read into memory first, so that it is sent with
// the headers, in one packet if it fits.
func (x *exchange) setBody(req *http.Request) error {
	req.ContentLength = x.size
	x.setReplay(req.Header)
	isResumable := x.mayResume && x.size > resumeAbove
	if x.size > expectAbove || isResumable {
		req.Header.Set("Expect", "100-continue")
		x.left.Store(x.size)
		req.GetBody = x.open
		if x.trailer != nil {
			// a trailer needs chunked encoding
			req.Trailer = x.trailer
			req.ContentLength = -1
		}
	} else {
		small := make([]byte, x.size)
		_, x.readErr = io.ReadFull(x.body, small)
		if x.readErr != nil {
			return x.readErr
		}
		req.GetBody = func() (io.ReadCloser, error) {
			if len(small) == 0 {
				return http.NoBody, nil
			}
			if t := x.try.Load(); t != nil && x.size > resumeAbove && t.conn.Stalled() {
				return nil, errBodyStarted
			}
			return io.NopCloser(bytes.NewReader(small)), nil // the transport recognizes this type as in memory
		}
	}
	var err error
	req.Body, err = req.GetBody()
	return err
}

// setReplay tells the transport whether it may resend the request when a reused connection breaks.
// The transport does so if the header map has the canonical name of the idempotency key.
func (x *exchange) setReplay(h http.Header) {
	key := h[headerKey]
	h[headerKey] = key // adds the name if the request has no idempotency key; a nil value is not sent
	if x.noReplay {
		delete(h, headerKey)
		h[strings.ToLower(headerKey)] = key
	}
}

// open returns the body for the transport. It fails if any of the body has been read before.
func (x *exchange) open() (io.ReadCloser, error) {
	if x.exposed.Load() {
		return nil, errBodyStarted
	}
	x.reading.Add(1)
	return openBody{x, sync.OnceFunc(x.reading.Done)}, nil
}

type openBody struct {
	*exchange
	done func()
}

// Close signals that the transport has stopped reading.
func (b openBody) Close() error {
	b.done()
	return nil
}

// Read is called by one goroutine of the transport at a time. It fills p, so that small
// files do not become small packets.
func (x *exchange) Read(p []byte) (int, error) {
	if !x.exposed.Load() {
		if err := x.awaitContinue(); err != nil {
			return 0, err
		}
	}
	x.exposed.Store(true)
	if x.maxRead > 0 {
		p = p[:min(len(p), x.maxRead)]
	}
	n, err := readFull(x.body, p)
	if x.left.Add(-int64(n)) > 0 && errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF // otherwise a truncated file would look complete
	}
	if err != nil && !errors.Is(err, io.EOF) {
		x.readErr = err
	}
	return n, err
}

// awaitContinue prolongs the transport's wait for 100 Continue on a slow link, where the response
// takes longer than continueTimeout. A body that the collector rejects would waste the link.
func (x *exchange) awaitContinue() error {
	t := x.try.Load()
	if t == nil || t.waitingSince.Load() == nil {
		return nil
	}
	start := *t.waitingSince.Load()
	for {
		select {
		case <-t.continued:
			return nil
		default:
		}
		left := t.conn.Remaining(continueTimeout, start)
		switch {
		case t.retired || t.conn.Closed():
			return net.ErrClosed
		case left <= 0 || t.conn == nil:
			return nil
		}
		if !await.SleepOrWake(x.ctx, min(left, continueTimeout/4), t.continued) {
			return x.ctx.Err()
		}
	}
}

// WriteTo sends a chunked body. io.Copy would use chunks of 32 KiB, and each chunk costs both ends
// three system calls. Only very large files get the largest chunks, because many files may be in
// flight.
func (x *exchange) WriteTo(w io.Writer) (int64, error) {
	chunk := smallBuffer * min(1+x.size/(64<<20), 4)
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{x}, make([]byte, chunk))
}

// trace returns the hooks that track the request's progress and reset its timer. Dialing and
// writing have their own timeouts.
func (x *exchange) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { x.timer.Stop() },
		GotConn: func(c httptrace.GotConnInfo) {
			outdated := x.peer.checkConn(c, x.access)
			x.repeated.Store(x.exposed.Load())
			x.try.Store(&try{conn: dial.Of(c.Conn), retired: outdated || dial.CloseIfRetired(c), continued: make(chan struct{})})
		},
		Got100Continue: func() { close(x.try.Load().continued) },
		WroteHeaders: func() {
			x.written.Store(false)                           // a connection that was closed before the body also counts as written
			if x.left.Load() == 0 && !x.try.Load().retired { // a small body is sent with the headers
				x.exposed.Store(true)
			}
		},
		Wait100Continue: x.startTimer,
		WroteRequest: func(w httptrace.WroteRequestInfo) {
			if w.Err == nil {
				x.startTimer()
				x.written.Store(true)
			}
		},
	}
}

// startTimer starts or restarts the response timeout.
func (x *exchange) startTimer() {
	t := x.try.Load()
	t.waitingSince.Store(new(time.Now()))
	x.timer.Start(t.conn)
}

// sending reports whether the request is still being sent, so that no response is overdue. A slow local
// disk is not the collector's fault, and the connection itself detects data that the collector does not
// acknowledge.
func (x *exchange) sending() bool {
	writing := x.exposed.Load() && (x.left.Load() > 0 || !x.written.Load())
	return !x.responded.Load() && (writing || x.try.Load().conn.Pending())
}

// end cancels the exchange and waits until nothing reads the body any more. It is idempotent.
func (x *exchange) end() {
	x.timer.Close()
	x.cancel(context.Canceled)
	if x.resp != nil {
		_ = x.resp.Body.Close()
	}
	x.reading.Wait() // RoundTrip always closes the body eventually
}

// failed ends an exchange that got no response and returns its error.
func (x *exchange) failed(address string, err error) *link.Error {
	x.end()
	e := &link.Error{Outcome: link.Refused, Code: link.CodeCut, Detail: dial.Cause(err), Address: address, Cost: costOf(err), Err: err}
	if x.exposed.Load() {
		e.Outcome = link.Unknown
	}
	op, _ := errors.AsType[*net.OpError](err)
	timeout, _ := errors.AsType[net.Error](err)
	switch {
	case x.readErr != nil:
		// Fewer bytes were sent than announced, so no collector publishes the file.
		return &link.Error{Outcome: link.Transient, Code: link.CodeSource, Detail: x.readErr.Error(), Err: x.readErr}
	case errors.Is(context.Cause(x.ctx), errResponseTimeout):
		e.Code = link.CodeNoAnswer
		e.Err = errResponseTimeout
		e.Detail = fmt.Sprintf("no response for %v", x.timeout.Round(100*time.Millisecond))
	case x.caller.Err() != nil:
		e.Code = link.CodeCanceled
	case accessErrorCode(err) != "":
		e.Code = accessErrorCode(err)
	case op != nil && op.Op == "dial":
		e.Code = link.CodeUnreachable
	case (timeout != nil && timeout.Timeout()) || dial.Is(err, syscall.ETIMEDOUT),
		errors.Is(err, errBodyStarted) && x.try.Load().conn.Stalled():
		e.Code = link.CodeStalled
		if x.exposed.Load() {
			e.Detail = "the inbox stopped reading the request, or the link is down"
		}
	}
	return e
}

// accessErrorCode returns the code for an error that forbids sending to a reachable collector, or "" for
// any other error.
func accessErrorCode(err error) string {
	switch {
	case errors.Is(err, httpapi.ErrPlainOnly):
		return link.CodePlainOnly
	case errors.Is(err, httpapi.ErrOtherUser):
		return link.CodeOtherUser
	case errors.Is(err, httpapi.ErrTokenOver):
		return link.CodeTokenOver
	}
	return ""
}

// readResponse reads the response body, which may have at most 64 KiB.
func (x *exchange) readResponse() ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(x.resp.Body, maxResponseBytes+1))
	if err != nil {
		return body, err
	}
	if len(body) > maxResponseBytes {
		return body, fmt.Errorf("the response exceeds %d bytes", maxResponseBytes)
	}
	return body, nil
}

// rejection returns the error for an unsuccessful response.
func (x *exchange) rejection() *link.Error {
	body, _ := x.readResponse() // a truncated response still has its status
	return errorFromProblem(readProblem(x.resp, body), x.exposed.Load())
}

// withEarlierTries changes the outcome of a rejection to Unknown if the transport had already sent the
// body on another connection. The response describes only the last try.
func (x *exchange) withEarlierTries(e *link.Error) *link.Error {
	if x.repeated.Load() && (e.Outcome == link.Refused || e.Outcome == link.Transient) {
		e.Outcome = link.Unknown
	}
	return e
}

// receipt reads the response and checks it against the offer. If the file was hashed while it was
// sent, receipt ends the exchange and takes the digest from hashed.
func (x *exchange) receipt(o link.Offer, hashed *hashedFile) (spool.Receipt, error) {
	status := x.resp.StatusCode
	if status/100 != 2 {
		return spool.Receipt{}, x.withEarlierTries(x.rejection())
	}
	body, err := x.readResponse()
	if err != nil {
		return spool.Receipt{}, badReceipt(status, fmt.Errorf("incomplete response: %w", err))
	}
	// Only the Node.js collector responds like this, after it has read the whole body.
	if status == http.StatusOK && string(body) == legacySuccess && x.left.Load() == 0 {
		return spool.Receipt{ID: o.Key, Name: o.Name, Size: o.Size, Legacy: true}, nil
	}
	r, err := parseReceipt(status, body)
	if err != nil {
		return spool.Receipt{}, badReceipt(status, err)
	}
	if hashed != nil {
		x.end() // nothing reads the file any more
		sum, err := hashed.sum()
		if err != nil {
			return spool.Receipt{}, &link.Error{Outcome: link.Unknown, Status: status, Code: link.CodeSource, Detail: err.Error(), Err: err}
		}
		o.Digest = &sum
	}
	if err := checkReceipt(r, o); err != nil {
		return spool.Receipt{}, err
	}
	r.Retain = asksToRetain(x.resp)
	r.WantsPatches = x.wantsPatches(o)
	r.UsesPositions = usesPositions(x.resp)
	r.Load = loadOf(x.resp)
	return r, nil
}

// hashedFile reads a file that is hashed while it is read, and puts the digest into the trailer at the end. It is
// not safe for concurrent use.
type hashedFile struct {
	file    io.Reader // from its beginning
	left    int64
	digest  func() (spool.Digest, error)
	trailer http.Header // nil once it has been sent
}

func newHashedFile(file io.Reader, o link.Offer) *hashedFile {
	return &hashedFile{file: file, left: o.Size, digest: o.LateDigest, trailer: http.Header{headerDigest: nil}}
}

// Read reads the file. It returns the last bytes without an error, and then io.EOF only if the file
// has not changed. Otherwise the body never completes, so the collector does not publish it.
func (f *hashedFile) Read(p []byte) (int, error) {
	if f.left > 0 {
		n, err := f.file.Read(p)
		f.left -= int64(n)
		if f.left == 0 {
			err = nil
		}
		return n, err
	}
	sum, err := f.digest()
	if err != nil {
		return 0, err
	}
	if f.trailer != nil {
		f.trailer.Set(headerDigest, formatDigest(sum))
	}
	return 0, io.EOF
}

// sum returns the file's digest. It first reads any unsent part, because a collector that already
// has the file does not ask for the body.
func (f *hashedFile) sum() (spool.Digest, error) {
	f.trailer = nil // the transport owns it and has sent it
	if _, err := io.Copy(io.Discard, f); err != nil {
		return spool.Digest{}, err
	}
	return f.digest()
}
