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
	// expectAbove is the size in bytes above which a file is announced before it
	// is sent (Expect: 100-continue), so that a duplicate costs no body. Up to
	// this size a body is read into memory and goes out with its headers.
	expectAbove = 64 << 10
	// maxGoAhead is how long a PUT waits for the go-ahead of a collector that
	// may not know the expectation at all.
	maxGoAhead = time.Second
	// maxOffsets bounds how often one attempt lets itself be told another offset.
	maxOffsets = 3
	// partialType is the body of a PATCH that goes on with an upload.
	partialType = "application/partial-upload"
)

// patience is how long a [Sender] waits for a collector.
type patience struct {
	dial      time.Duration // name lookup and TCP handshake together
	firstByte time.Duration // the answer to an empty file
	stall     time.Duration // while it takes nothing of a body
	// goodput, in bytes per second, adds to firstByte the time that a collector may take
	// to bring a file to its disk, which it does before it answers.
	goodput int64
}

// Peer is a collector's endpoint.
type Peer struct {
	Base string // http://host:port
	// Network and Collector are the ids of the collector that requests are for, so that
	// another one that has the address by now refuses them. Empty where the ids are
	// not the peer's own: in a static network, or of one entered by hand.
	Network, Collector string
	// Node is who has the collector where no member runs it: the id of a client node, or
	// [httpapi.Unnamed].
	Node string

	plain bool // it is the original's collector, which undoes no escapes
}

// Offer is a file to hand over. What its headers say is read back into one by the collector.
//
// Key is needed: 1–128 printable ASCII characters. Body gives Size bytes, whose digest is
// Digest, which the collector checks. It may be read by several goroutines one
// after the other, but never after the call returned.
type Offer struct {
	spool.Arrival
	Cluster           string // that it is meant for
	PossibleDuplicate bool   // another collector may have it; overrides the field of Arrival
	Settled           []spool.Mark
	// Resume says that the collector may have a part of the file. Set it after an
	// attempt that was cut.
	Resume bool
	Body   io.ReaderAt
	// Unchanged, if not nil, says that Digest is not known. The sender then
	// computes it while it sends, so that the file is read once, and the digest
	// goes behind the bytes, in a trailer (RFC 9530, section 2). Before it does,
	// Unchanged is asked whether the bytes were those of one state of the file;
	// an error makes the collector drop them, and is that of the call, with
	// CodeSource. It needs a PUT of its own: no Resume, no batch.
	Unchanged func() error
	// Release, if not nil, holds back the end of the body until it is closed. The collector has the bytes
	// meanwhile, and publishes nothing: if the context ends first, it never does. It is for a
	// small file with a digest and a PUT of its own.
	Release <-chan struct{}

	// digestFollows says that the digest comes in the trailer. The Trailer header
	// says so too, but is gone where a proxy drops trailers, and the check with it.
	digestFollows bool
}

// check finds what no collector could make good.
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

// Sender hands files over to collectors. It is safe for concurrent use. It
// follows no redirect, uses no proxy and never decides to send anywhere else:
// errors are [*SendError], whose Outcome tells the caller what it may do.
type Sender struct {
	nodeID string
	access httpapi.Access
	patience
	keep *http.Transport // reuses connections
	// once makes a connection for each request, and waits for the go-ahead for as long
	// as the request's own clock allows.
	once  *http.Transport
	names nameSupportCache
}

// NewSender returns a sender, which connects to nothing yet. nodeID is added to the
// hops of every file, so that one that goes round in circles is noticed; "" adds
// nothing. maxConn is how many idle connections are kept for each collector, 30 for 0: how
// much is sent at once is for the caller to say. access is what collectors want to see.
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

// Close closes idle connections. Calls under way go on, and end with their
// contexts.
func (s *Sender) Close() { s.keep.CloseIdleConnections() }

// Put hands one file over. A nil error means that the collector published it
// durably: the receipt was checked against the offer's id, size and digest –
// or, when Receipt.Original is set, that the peer is the original's collector,
// which says just "success" and promises less.
//
// Any other end is a [*SendError]. Put does not try again, save for one case: a
// connection kept from an earlier request was found closed. Sending the same id
// twice is harmless at a collector of ours.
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
	// A PUT that says that it begins at byte 0 is an ordinary one for the original's
	// collector. One of ours that has a part answers with the offset to go on from.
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

// fromStart is the offset of a file that is sent whole, whatever the collector has of it.
const fromStart = -1

// put sends a file from an offset on. Where that is not fromStart, it may return an
// *[spool.OffsetError], after which nothing was accepted.
func (s *Sender) put(ctx context.Context, peer Peer, o Offer, offset int64) (Receipt, error) {
	method, via, start := http.MethodPut, s.keep, max(0, offset)
	if offset > 0 {
		method, via = http.MethodPatch, s.once // it first reads again what it has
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
	if offset > 0 || o.Unchanged != nil || o.Release != nil { // a body in chunks has no Content-Length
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
			have, _ := parseCount(x.resp.Header.Get(headerOffset)) // 0 if it can't be read
			return r, &spool.OffsetError{Have: have}
		}
	}
	return r, err
}

// answerTime is how long the collector may take to answer once it has size
// bytes: it syncs them to its disk first.
func (s *Sender) answerTime(size int64) time.Duration {
	return s.firstByte + time.Duration(float64(size)/float64(s.goodput)*float64(time.Second))
}

// passing is an offer as it leaves this node, which has its place in the hops.
func (s *Sender) passing(o Offer) Offer {
	o.digestFollows = o.Unchanged != nil
	if o.Hops == "" {
		o.Hops = s.nodeID
		return o
	}
	// Whoever can write the outbox can write hops that can't be read; they must not stop the file.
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

// newRequest makes a request for a file of a peer; an empty name is the peer
// itself. Its error is a *SendError.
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

// reachTime is how long a collector may take to say that it is there.
const reachTime = time.Second

// Reach asks whether a collector is there, without a file: cheap enough to be asked every
// second, and of no effect. A stranger may be one of the original's, which takes any request
// for a file; it is only connected to. An error is a *SendError.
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
		_ = conn.Close() // it was there
		return nil
	}
	resp, body, err := s.ask(ctx, http.MethodGet, to, reachTime)
	if err == nil && resp.StatusCode >= 400 {
		return refusedBy(httpapi.ReadProblem(resp.StatusCode, resp.Header, body), false)
	}
	return err
}

// ask sends a request that has nothing of a file. An error is a *SendError.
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

// unreachable makes the error of a collector that was offered nothing.
func unreachable(ctx context.Context, err error) *SendError {
	e := &SendError{Outcome: Refused, Code: cmp.Or(notLetIn(err), CodeUnreachable), Detail: err.Error(), Err: err}
	if ctx.Err() != nil {
		e.Code = CodeCanceled
	}
	return e
}
