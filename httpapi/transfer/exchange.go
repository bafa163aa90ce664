package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxAnswerBytes bounds the receipts and problems that a sender reads.
	maxAnswerBytes = 64 << 10
	// originalAnswer is the body by which the original's collector is known.
	originalAnswer = "success"
)

var (
	// errSilent is the cause of a request that the sender gave up by its own clock.
	errSilent = errors.New("no answer in time")
	// errBegun is why a body is not sent again unasked: the collector may have a part to
	// go on from.
	errBegun = errors.New("the connection broke in the midst of the body")
)

// exchange is one request with files: what is sent, how far it came, and its clock. The
// transport's goroutines read the body.
type exchange struct {
	body    io.Reader
	size    int64           // of body
	trailer http.Header     // is sent behind the body, with what it holds then; nil for none
	release <-chan struct{} // a small body ends when it is closed; nil for at once
	wait    time.Duration   // how long the answer may take once all is sent
	access  httpapi.Access

	caller context.Context
	ctx    context.Context // of the request; ended by the caller's, by the clock and by end
	cancel context.CancelCauseFunc
	clock  *time.Timer

	conn     atomic.Pointer[net.Conn] // of the last try
	exposed  atomic.Bool              // the peer may have something of the body, all of an empty one, or the end of a held one
	left     atomic.Int64             // what the transport has not taken of the body
	written  atomic.Bool              // the connection has taken all of the request, which may be long after left is 0
	repeated atomic.Bool              // it was exposed on an earlier connection, which gave no answer
	answered atomic.Bool              // resp is there
	reading  sync.WaitGroup           // until the transport reads no more
	readErr  error                    // why our own file could not be read; valid when reading is over
	resp     *http.Response
}

// send sends a request and returns when the headers of the answer are there. The caller
// ends the exchange then. An error is a *SendError, and ended it.
//
// A collector may have closed an idle connection just when it was picked. The transport then
// takes another one, if the body was not begun or is a small one.
func (x *exchange) send(ctx context.Context, via *http.Transport, req *http.Request) error {
	x.caller = ctx
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	x.clock = time.AfterFunc(time.Hour, x.late)
	x.clock.Stop()
	err := x.setBody(req)
	if err == nil {
		x.resp, err = via.RoundTrip(req.WithContext(httptrace.WithClientTrace(x.ctx, x.trace())))
	}
	if err != nil {
		return x.failed(err)
	}
	x.answered.Store(true)
	x.clock.Reset(x.wait)
	return nil
}

// setBody gives the request its body. A small one is read into memory first, so that it
// leaves with the headers, in one packet if it fits.
func (x *exchange) setBody(req *http.Request) error {
	req.ContentLength = x.size
	if _, has := req.Header[headerKey]; !has {
		req.Header[headerKey] = nil // is not sent: tells the transport that it may be repeated
	}
	if x.size > expectAbove {
		req.Header.Set("Expect", "100-continue")
		x.left.Store(x.size)
		req.GetBody = x.open
		if x.trailer != nil {
			req.Trailer, req.ContentLength = x.trailer, -1 // a trailer needs chunks
		}
	} else {
		small := make([]byte, x.size)
		if _, x.readErr = io.ReadFull(x.body, small); x.readErr != nil {
			return x.readErr
		}
		if x.release != nil {
			req.ContentLength = -1 // in chunks it has an end apart from its bytes
		}
		req.GetBody = func() (io.ReadCloser, error) {
			switch {
			case len(small) == 0:
				return http.NoBody, nil
			case x.release != nil:
				return io.NopCloser(heldBody{x, bytes.NewReader(small)}), nil
			}
			return io.NopCloser(bytes.NewReader(small)), nil // the transport knows this type
		}
	}
	var err error
	req.Body, err = req.GetBody()
	return err
}

// open gives the transport the body, again if nothing was read of it.
func (x *exchange) open() (io.ReadCloser, error) {
	if x.exposed.Load() {
		return nil, errBegun
	}
	x.reading.Add(1)
	return openBody{x, sync.OnceFunc(x.reading.Done)}, nil
}

type openBody struct {
	*exchange
	done func()
}

// Close tells that the transport reads no more.
func (b openBody) Close() error {
	b.done()
	return nil
}

// Read is called by one goroutine of the transport at a time. It fills p, so that small
// files do not become small packets.
func (x *exchange) Read(p []byte) (int, error) {
	x.exposed.Store(true)
	n, err := readFull(x.body, p)
	if x.left.Add(-int64(n)) > 0 && errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF // otherwise a cut file would look like a whole one
	}
	if err != nil && !errors.Is(err, io.EOF) {
		x.readErr = err
	}
	return n, err
}

// WriteTo is used for a body that goes in chunks. io.Copy would make them of 32 KiB, and each
// costs both ends three system calls. Only the largest files get the largest ones, since
// many may be under way.
func (x *exchange) WriteTo(w io.Writer) (int64, error) {
	chunk := smallBuffer * min(1+x.size/(64<<20), 4)
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{x}, make([]byte, chunk))
}

// trace sets the clock for what comes next. The dial has its own timeout, and so has
// every write.
func (x *exchange) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) {
			x.access.Check(c.Conn)
			x.conn.Store(&c.Conn)
			x.repeated.Store(x.exposed.Load())
		},
		WroteHeaders: func() {
			x.written.Store(false)                      // a connection that was closed before the body counts as written, too
			if x.left.Load() == 0 && x.release == nil { // a small body leaves with them
				x.exposed.Store(true)
			}
		},
		Wait100Continue: func() { x.clock.Reset(x.wait) },
		WroteRequest: func(w httptrace.WroteRequestInfo) {
			if w.Err == nil {
				x.clock.Reset(x.wait)
				x.written.Store(true)
			}
		},
	}
}

// late is called by the clock. While the body is under way it does not count: a slow disk
// of ours is not the collector's fault, and a collector that takes nothing is cut by the
// connection.
func (x *exchange) late() {
	sending := x.left.Load() > 0 || !x.written.Load()
	if x.exposed.Load() && sending && !x.answered.Load() && x.ctx.Err() == nil {
		x.clock.Reset(x.wait)
		return
	}
	x.cancel(errSilent)
}

// end stops everything that belongs to the exchange. When it returns, nothing reads
// the body any more. It may be called twice.
func (x *exchange) end() {
	x.cancel(context.Canceled)
	x.clock.Stop()
	if x.resp != nil {
		_ = x.resp.Body.Close()
	}
	x.reading.Wait() // RoundTrip promises to close the body in the end
}

// failed ends an exchange that got no answer and makes its error.
func (x *exchange) failed(err error) *SendError {
	x.end()
	e := &SendError{Outcome: Refused, Code: CodeCut, Err: err}
	if x.exposed.Load() {
		e.Outcome = Unknown
	}
	op, _ := errors.AsType[*net.OpError](err)
	timeout, _ := errors.AsType[net.Error](err)
	switch {
	case x.readErr != nil:
		// Fewer bytes left than were announced: no collector publishes that.
		e.Outcome, e.Code, e.Err = Passing, CodeSource, x.readErr
	case errors.Is(context.Cause(x.ctx), errSilent):
		e.Code, e.Err = CodeNoAnswer, fmt.Errorf("%w: %v", errSilent, x.wait)
	case x.caller.Err() != nil:
		e.Code = CodeCanceled
	case notLetIn(err) != "":
		e.Code = notLetIn(err)
	case op != nil && op.Op == "dial":
		e.Code = CodeUnreachable
	case timeout != nil && timeout.Timeout():
		e.Code, e.Err = CodeStalled, fmt.Errorf("it took nothing of the body for too long: %w", err)
	}
	e.Detail = e.Err.Error()
	return e
}

// notLetIn is the code of an error that says why a collector gets nothing, though it is there; ""
// for any other.
func notLetIn(err error) string {
	switch {
	case errors.Is(err, httpapi.ErrPlainOnly):
		return CodePlainOnly
	case errors.Is(err, httpapi.ErrTokenOver):
		return CodeTokenOver
	}
	return ""
}

// answer reads the body of the answer, at most 64 KiB of it.
func (x *exchange) answer() ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(x.resp.Body, maxAnswerBytes+1))
	if err == nil && len(body) > maxAnswerBytes {
		err = fmt.Errorf("answer of more than %d bytes", maxAnswerBytes)
	}
	return body, err
}

// refusal makes the error of an answer that is no success.
func (x *exchange) refusal() *SendError {
	body, _ := x.answer() // one that was cut still has its status
	return refusedBy(httpapi.ReadProblem(x.resp.StatusCode, x.resp.Header, body), x.exposed.Load())
}

// ofAllTries corrects the outcome of a refusal, which tells only of the transport's last try.
func (x *exchange) ofAllTries(e *SendError) *SendError {
	if x.repeated.Load() && (e.Outcome == Refused || e.Outcome == Passing) {
		e.Outcome = Unknown
	}
	return e
}

// receipt reads the answer, checks it against the offer, and ends the exchange. The digest of
// a file that was hashed on its way comes from hashed.
func (x *exchange) receipt(o Offer, hashed *hashedFile) (Receipt, error) {
	status := x.resp.StatusCode
	if status/100 != 2 {
		return Receipt{}, x.ofAllTries(x.refusal())
	}
	body, err := x.answer()
	if err != nil {
		return Receipt{}, badReceipt(status, fmt.Errorf("half an answer: %w", err))
	}
	// Exactly the original's collector would answer so, after it has taken the whole body.
	if status == http.StatusOK && string(body) == originalAnswer && x.left.Load() == 0 {
		return Receipt{ID: o.Key, Name: o.Name, Size: o.Size, Original: true}, nil
	}
	r, err := parseReceipt(status, body)
	if err != nil {
		return Receipt{}, badReceipt(status, err)
	}
	if hashed != nil {
		x.end() // nothing reads the file any more
		sum, err := hashed.sum()
		if err != nil {
			return Receipt{}, &SendError{Outcome: Unknown, Status: status, Code: CodeSource, Detail: err.Error(), Err: err}
		}
		o.Digest = &sum
	}
	if err := checkReceipt(r, o); err != nil {
		return Receipt{}, err
	}
	return r, nil
}

// hashedFile reads a file and, when all of it was read, puts its digest into the
// trailer. One goroutine at a time uses it.
type hashedFile struct {
	file      io.Reader // from its beginning
	left      int64
	hash      hash.Hash
	unchanged func() error
	trailer   http.Header // nil when it is sent
}

func newHashedFile(file io.Reader, o Offer) *hashedFile {
	return &hashedFile{file: file, left: o.Size, hash: sha256.New(), unchanged: o.Unchanged, trailer: http.Header{headerDigest: nil}}
}

// Read reads the file. Its last bytes come without an error, and then io.EOF
// only if they were those of one state of the file: a body that does not end
// is never published.
func (f *hashedFile) Read(p []byte) (int, error) {
	if f.left > 0 {
		n, err := f.file.Read(p)
		f.hash.Write(p[:n])
		if f.left -= int64(n); f.left == 0 {
			err = nil
		}
		return n, err
	}
	if err := f.unchanged(); err != nil {
		return 0, err
	}
	if f.trailer != nil {
		f.trailer.Set(headerDigest, formatDigest(spool.Digest(f.hash.Sum(nil))))
	}
	return 0, io.EOF
}

// sum returns the digest of the file, reading what was not sent of it: a
// collector that has it already wants none of the body.
func (f *hashedFile) sum() (spool.Digest, error) {
	f.trailer = nil // is the transport's, and sent
	if _, err := io.Copy(io.Discard, f); err != nil {
		return spool.Digest{}, err
	}
	return spool.Digest(f.hash.Sum(nil)), nil
}
