package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// expectAbove is the size in bytes above which a request uses Expect: 100-continue, so that the
	// body of a duplicate is not sent. A smaller body is read into memory and sent with the
	// headers.
	expectAbove = 64 << 10
	// maxGoAhead is how long a PUT waits for 100 Continue, which a collector may not support.
	maxGoAhead = time.Second
	// maxOffsets limits how many offset corrections one attempt follows.
	maxOffsets = 3
	// partialType is the content type of a PATCH that resumes an upload.
	partialType = "application/partial-upload"
)

// patience holds the timeouts of a [Sender].
type patience struct {
	dial      time.Duration // name lookup and TCP handshake together
	firstByte time.Duration // for the response to an empty file
	stall     time.Duration // for a body that makes no progress
	// goodput is the assumed disk rate of a collector in bytes per second. It extends firstByte by
	// the time that the collector needs to sync a file before it responds.
	goodput int64
}

// Peer is a collector's endpoint.
type Peer struct {
	Base string // http://host:port
	// Network and Collector identify the intended collector, so that another collector at the same
	// address rejects the requests. They are empty if the peer may not know these ids: in a static
	// network, or for a collector that was registered manually.
	Network, Collector string
	// Node is set if no member runs the collector. It is the id of a client node, or
	// [httpapi.Unnamed].
	Node string

	plain bool // the peer is the Node.js collector, which does not decode escapes
}

// Offer is a file to deliver. The collector parses the request headers back into an Offer.
//
// Key, the idempotency key, is required and has 1–128 printable ASCII characters. Body provides
// Size bytes, and the collector verifies them against Digest. Several goroutines may read Body in
// turn, but none reads it after the call has returned.
type Offer struct {
	spool.Arrival
	Cluster           string // the intended cluster
	PossibleDuplicate bool   // another collector may have it; overrides the field of Arrival
	Settled           []spool.Mark
	// Resume reports that the collector may have part of the file. Set it after an interrupted
	// attempt.
	Resume bool
	Body   io.ReaderAt
	// Unchanged, if not nil, means that Digest is unknown. The sender then computes the digest
	// while it sends, so that the file is read once, and puts it in a trailer (RFC 9530, section
	// 2). Before it sends the trailer, it calls Unchanged to confirm that the file did not change.
	// An error prevents the collector from publishing the file, and Put returns it with CodeSource.
	// Unchanged cannot be combined with Resume or a batch.
	Unchanged func() error
	// Release, if not nil, delays the end of the body until the channel is closed. Meanwhile the
	// collector has the data but does not publish it. If the context ends first, the file is never
	// published. Release requires a small file with a digest, sent in its own PUT.
	Release <-chan struct{}

	// digestFollows announces that the digest is in the trailer. The Trailer header does so too,
	// but a proxy that drops trailers removes that header, and the check would be skipped.
	digestFollows bool
}

// check returns an error if no collector could accept the offer.
func (o Offer) check() error {
	switch {
	case o.Name == "":
		return errors.New("no name")
	case o.Size < 0:
		return fmt.Errorf("size %d", o.Size)
	case o.Size > 0 && o.Body == nil:
		return errors.New("no body")
	case o.Unchanged == nil && o.Digest == nil:
		return errors.New("no digest")
	case o.Unchanged != nil && (o.Resume || o.Size <= expectAbove):
		return errors.New("a file without a digest is sent whole, and is not a small one")
	case o.Release != nil && (o.Resume || o.Size == 0 || o.Size > expectAbove):
		return errors.New("a file whose end is held back is a small one, and is sent whole")
	case o.Cluster != "" && fsm.CheckIdent(o.Cluster) != nil:
		return fmt.Errorf("cluster %w", fsm.CheckIdent(o.Cluster))
	}
	if key, err := parseKey(o.Key); err != nil || key != o.Key {
		return fmt.Errorf("id %.200q cannot travel in a header", o.Key)
	}
	return nil
}

// Sender delivers files to collectors. It is safe for concurrent use. It follows no redirects, uses
// no proxy and never picks another destination. Errors are [*SendError], whose Outcome tells the
// caller what it may do next.
type Sender struct {
	nodeID string
	access httpapi.Access
	patience
	keep *http.Transport // reuses connections
	// once opens a new connection for each request, and waits for 100 Continue until the request
	// itself times out.
	once  *http.Transport
	names nameSupportCache
}

// NewSender returns a sender without connecting. nodeID, unless empty, is appended to the hops of
// every file to detect routing loops. maxConn is the number of idle connections kept per collector;
// 0 means 30. The caller controls concurrency. access holds the credentials for collectors.
func NewSender(nodeID string, maxConn int, access httpapi.Access) *Sender {
	return newSender(nodeID, maxConn, access, patience{
		dial: 500 * time.Millisecond, firstByte: 5 * time.Second, stall: 5 * time.Second, goodput: 8 << 20,
	})
}

func newSender(nodeID string, maxConn int, access httpapi.Access, p patience) *Sender {
	dial := httpapi.DialConfig{Access: access, Timeout: p.dial, Stall: p.stall, MaxIdle: cmp.Or(maxConn, 30), Expect: min(maxGoAhead, p.firstByte)}
	s := &Sender{nodeID: nodeID, access: access, patience: p, keep: httpapi.NewTransport(dial)}
	dial.MaxIdle, dial.Expect = 0, 24*time.Hour
	s.once = httpapi.NewTransport(dial)
	return s
}

// Close closes idle connections. Calls in flight continue until they finish or their contexts end.
func (s *Sender) Close() { s.keep.CloseIdleConnections() }

// Put delivers one file. A nil error means that the collector published the file durably, and that
// its receipt matches the offer's id, size and digest. If Receipt.Original is set, the peer is the
// Node.js collector, which responds only "success" and gives weaker guarantees.
//
// Every error is a [*SendError]. Put retries only if a reused connection turns out to be closed.
// Sending the same id twice to a Go collector is harmless.
func (s *Sender) Put(ctx context.Context, peer Peer, o Offer) (Receipt, error) {
	if err := o.check(); err != nil {
		return Receipt{}, badOffer(err)
	}
	if err := s.checkName(ctx, peer, o.Name); err != nil {
		return Receipt{}, err
	}
	if target, ok := plainTarget(o.Name); ok && peer.Collector == "" && target != escapeName(o.Name) {
		var err error
		if peer.plain, err = s.isOriginal(ctx, peer); err != nil {
			return Receipt{}, err
		}
	}
	if !o.Resume || o.Size == 0 {
		return s.put(ctx, peer, o, fromStart)
	}
	// The Node.js collector treats a PUT at offset 0 as an ordinary PUT. A Go collector that has a
	// partial upload responds with the offset at which to resume.
	offset := int64(0)
	for range maxOffsets {
		r, err := s.put(ctx, peer, o, offset)
		moved, ok := errors.AsType[*spool.OffsetError](err)
		if !ok {
			return r, err
		}
		if offset = moved.Have; offset > o.Size {
			break
		}
	}
	return s.put(ctx, peer, o, fromStart)
}

// fromStart is the offset that sends the whole file, regardless of any partial upload.
const fromStart = -1

// put sends a file from offset on. Unless offset is fromStart, it may return a
// *[spool.OffsetError], which means that nothing was accepted.
func (s *Sender) put(ctx context.Context, peer Peer, o Offer, offset int64) (Receipt, error) {
	method, via, start := http.MethodPut, s.keep, max(0, offset)
	if offset > 0 {
		method, via = http.MethodPatch, s.once // the collector first rereads its partial upload
	}
	req, err := s.newRequest(method, peer, o.Name)
	if err != nil {
		return Receipt{}, err
	}
	h := req.Header
	s.passing(o).each(h.Set)
	if offset != fromStart {
		h.Set(headerOffset, formatCount(offset))
	}
	if offset > 0 {
		h.Set("Content-Type", partialType)
		h.Set(headerComplete, formatBool(true))
	}
	if offset > 0 || o.Unchanged != nil || o.Release != nil { // a chunked body has no Content-Length
		h.Set(headerLength, formatCount(o.Size))
	}
	x := &exchange{body: io.NewSectionReader(o.Body, start, o.Size-start), size: o.Size - start, release: o.Release, wait: s.answerTime(o.Size), access: s.access}
	var hashed *hashedFile
	if o.Unchanged != nil {
		hashed = newHashedFile(x.body, o)
		x.body, x.trailer = hashed, hashed.trailer
	}
	if err := x.send(ctx, via, req); err != nil {
		return Receipt{}, err
	}
	defer x.end()
	r, err := x.receipt(o, hashed)
	if e, ok := errors.AsType[*SendError](err); ok && offset != fromStart {
		if e.Code == httpapi.CodeOffset || offset > 0 && e.Status == http.StatusNotFound {
			have, _ := parseCount(x.resp.Header.Get(headerOffset)) // 0 if it is missing or malformed
			return r, &spool.OffsetError{Have: have}
		}
	}
	return r, err
}

// answerTime returns the response timeout for a body of size bytes, which the collector syncs to
// disk before it responds.
func (s *Sender) answerTime(size int64) time.Duration {
	return s.firstByte + time.Duration(float64(size)/float64(s.goodput)*float64(time.Second))
}

// passing returns the offer as it is sent, with this node appended to its hops.
func (s *Sender) passing(o Offer) Offer {
	o.digestFollows = o.Unchanged != nil
	if o.Hops == "" {
		o.Hops = s.nodeID
		return o
	}
	// Anyone who can write to the outbox can store malformed hops. They must not block the file.
	hops, err := parseHops(o.Hops)
	switch {
	case err != nil:
		o.Hops = s.nodeID
	case s.nodeID != "":
		o.Hops = hops + ", " + s.nodeID
	default:
		o.Hops = hops
	}
	return o
}

// newRequest returns a request for the named file at a peer, or for the root path if name is empty.
// An error is a *SendError.
func (s *Sender) newRequest(method string, peer Peer, name string) (*http.Request, error) {
	u, err := url.Parse(peer.Base)
	if err == nil && (u.Scheme != "http" || u.Host == "") {
		err = fmt.Errorf("%q: want http://host:port", peer.Base)
	}
	if err != nil {
		return nil, &SendError{Outcome: Refused, Code: CodeUnreachable, Detail: err.Error(), Err: err}
	}
	host := u.Host
	if s.access.Secure != nil {
		u.Scheme = "https"
		if peer.Node != "" {
			u.Host = httpapi.AddressOf(peer.Node, host)
		}
	}
	u.Path, u.RawPath = "/"+name, escapeName(name)
	if peer.plain {
		u.Opaque, _ = plainTarget(name)
	}
	req := &http.Request{
		Method: method, URL: u, Host: host, Header: make(http.Header, 12),
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, // otherwise the transport ignores Expect
	}
	req.Header.Set("User-Agent", "bucket-relay")
	s.access.Authorize(req)
	if peer.Network != "" && peer.Collector != "" {
		req.Header.Set(headerTo, peer.Network+"/"+peer.Collector)
	}
	return req, nil
}

// reachTime is the timeout of Reach.
const reachTime = time.Second

// Reach checks whether a collector is reachable. It has no side effects and is cheap enough to call
// every second. Set stranger if the peer may be a Node.js collector, which stores any request as a
// file; Reach then only opens a connection. An error is a *SendError.
func (s *Sender) Reach(ctx context.Context, to Peer, stranger bool) error {
	if stranger {
		u, err := url.Parse(to.Base)
		if err != nil {
			return unreachable(ctx, err)
		}
		conn, err := (&net.Dialer{Timeout: s.dial}).DialContext(ctx, "tcp", u.Host)
		if err != nil {
			return unreachable(ctx, err)
		}
		_ = conn.Close()
		return nil
	}
	resp, body, err := s.ask(ctx, http.MethodGet, to, reachTime)
	if err == nil && resp.StatusCode >= 400 {
		return refusedBy(httpapi.ReadProblem(resp.StatusCode, resp.Header, body), false)
	}
	return err
}

// ask sends a request without a file. An error is a *SendError.
func (s *Sender) ask(ctx context.Context, method string, peer Peer, within time.Duration) (*http.Response, []byte, error) {
	req, err := s.newRequest(method, peer, "")
	if err != nil {
		return nil, nil, err
	}
	patient, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	resp, err := s.once.RoundTrip(req.WithContext(patient))
	if err != nil {
		return nil, nil, unreachable(ctx, err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return nil, nil, unreachable(ctx, err)
	}
	return resp, body, nil
}

// unreachable returns the error for a failure that occurred before any file was sent.
func unreachable(ctx context.Context, err error) *SendError {
	e := &SendError{Outcome: Refused, Code: cmp.Or(notLetIn(err), CodeUnreachable), Detail: err.Error(), Err: err}
	if ctx.Err() != nil {
		e.Code = CodeCanceled
	}
	return e
}
