package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// expectAbove is the size in bytes above which a request uses Expect: 100-continue, so that the
	// body of a duplicate is not sent. A smaller body is read into memory and sent with the
	// headers.
	expectAbove = 64 << 10
	// maxOffsets limits how many offset corrections one attempt follows.
	maxOffsets = 3
	// partialType is the content type of a PATCH that resumes an upload.
	partialType = "application/partial-upload"
)

// checkOffer returns an error if no collector could accept the offer.
func checkOffer(o link.Offer) error {
	switch {
	case o.Name == "":
		return errors.New("the file has no name")
	case o.Size < 0:
		return fmt.Errorf("invalid size %d", o.Size)
	case o.Size > 0 && o.Body == nil:
		return errors.New("the file has no body")
	case o.Digest == nil && (o.LateDigest == nil || o.Patch != nil):
		return errors.New("the file has no digest")
	case o.LateDigest != nil && (o.Resume || o.Size <= expectAbove):
		return fmt.Errorf("a file without a digest must be larger than %d bytes and cannot be resumed", expectAbove)
	case o.Cluster != "" && fsm.CheckIdent(o.Cluster) != nil:
		return fmt.Errorf("cluster %w", fsm.CheckIdent(o.Cluster))
	case o.After != "" && !isValidKey(o.After):
		return fmt.Errorf("invalid idempotency key %.200q of the earlier file", o.After)
	}
	if key, err := parseKey(o.Key); err != nil || key != o.Key {
		return fmt.Errorf("invalid idempotency key %.200q", o.Key)
	}
	return nil
}

// ClientConfig configures a [Client]. The zero value is usable.
type ClientConfig struct {
	// NodeID, unless empty, is appended to the hops of every file to detect routing loops.
	NodeID string
	// Name, unless empty, is the name that the sender states. It must satisfy [fsm.CheckIdent].
	Name string
	// Source, unless empty, identifies the copied directory that all files come from. It must satisfy [fsm.CheckIdent].
	Source string
	// MaxIdle is the number of idle connections kept per collector; 0 means 30. It does not limit
	// the requests in flight.
	MaxIdle int
	// Access holds the credentials to present to collectors.
	Access httpapi.Access
	// Compress says when connections are compressed. The default is [compress.Auto].
	Compress compress.Mode
	// Tallies, unless nil, makes the client compare tallies with the inboxes that replace files.
	Tallies Tallies
	// Logger gets a line when a collector declines compression. Nil discards it.
	Logger *slog.Logger
}

// Client makes the requests of the transfer protocol. It keeps connections, and chooses the
// compression and the batch format for each address. Its caller must choose the requests and file
// names that a collector supports. Package httplink does that.
//
// A Client follows no redirects and uses no proxy. Every error is a [*link.Error]. It is safe for
// concurrent use.
type Client struct {
	nodeID  string
	name    string
	source  string
	access  httpapi.Access
	peers   *peers
	tallies Tallies         // may be nil
	pooled  *http.Transport // reuses connections
	// oneShot opens a new connection for each request, and waits for 100 Continue until the request
	// itself times out.
	oneShot       *http.Transport
	oneShotConfig httpapi.DialConfig
}

// NewClient returns a client without connecting.
func NewClient(cfg ClientConfig) *Client {
	transport := httpapi.DialConfig{
		Access:  cfg.Access,
		Timeout: dialTimeout,
		Stall:   stallTimeout,
		MaxIdle: cmp.Or(cfg.MaxIdle, 30),
		Expect:  continueTimeout,
	}
	known := &peers{
		from:      cfg.Access.From,
		mode:      cfg.Compress,
		log:       cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
		byAddress: map[string]*peer{},
	}
	c := &Client{
		nodeID:  cfg.NodeID,
		name:    cfg.Name,
		source:  cfg.Source,
		access:  cfg.Access,
		peers:   known,
		tallies: cfg.Tallies,
		pooled:  known.transport(transport),
	}
	transport.MaxIdle = 0
	transport.Expect = 24 * time.Hour
	c.oneShot = known.transport(transport)
	c.oneShotConfig = transport
	return c
}

// Close closes idle connections. Calls in flight continue until they finish or their contexts end.
func (c *Client) Close() { c.pooled.CloseIdleConnections() }

// WireBytes returns how many bytes the client has sent to and received from host:port, after
// compression. It does not count TCP and IP headers, retransmissions or a tunnel's own TLS.
func (c *Client) WireBytes(address string) uint64 { return c.peers.get(address).wireBytes.Load() }

// Measured returns the measurement of the path to a collector. It performs no I/O.
func (c *Client) Measured(to link.Endpoint) dial.Measurement {
	return c.access.From.Measured(to.Address)
}

// Put delivers one file. A nil error means that the collector published the file durably, and that
// its receipt matches the offer's id, size and digest. If Receipt.Legacy is set, the peer is the
// Node.js collector, which responds only "success" and gives weaker guarantees.
//
// Every error is a [*link.Error]. Put retries only if a reused connection turns out to be closed.
// Sending the same id twice to a Go collector is harmless.
func (c *Client) Put(ctx context.Context, to link.Endpoint, o link.Offer) (spool.Receipt, error) {
	if err := checkOffer(o); err != nil {
		return spool.Receipt{}, badOffer(err)
	}
	if !o.Resume || o.Size == 0 {
		return c.put(ctx, to, o, fromStart, "")
	}
	// The Node.js collector treats a PUT at offset 0 as an ordinary PUT. A Go collector that has a
	// partial upload responds with the offset at which to resume.
	offset, err := c.firstOffset(ctx, to, o)
	if err != nil {
		return spool.Receipt{}, err
	}
	for range maxOffsets {
		r, err := c.put(ctx, to, o, offset, "")
		moved, ok := errors.AsType[*spool.OffsetError](err)
		if !ok {
			return r, err
		}
		if offset = moved.Have; offset > o.Size {
			break
		}
	}
	return c.put(ctx, to, o, fromStart, "")
}

// PutLegacy is Put for a collector that is known to be bucket-relay for Node.js. It sends the name
// without escapes where possible, because that collector does not decode them. It never resumes.
func (c *Client) PutLegacy(ctx context.Context, to link.Endpoint, o link.Offer) (spool.Receipt, error) {
	if err := checkOffer(o); err != nil {
		return spool.Receipt{}, badOffer(err)
	}
	target, ok := legacyTarget(o.Name)
	if !ok {
		target = escapeName(o.Name)
	}
	return c.put(ctx, to, o, fromStart, target)
}

// fromStart is the offset that sends the whole file, regardless of any partial upload.
const fromStart = -1

// put sends a file from offset on. Unless offset is fromStart, it may return a
// *[spool.OffsetError], which means that nothing was accepted. target is the request target for
// the Node.js collector, and empty for other collectors.
func (c *Client) put(ctx context.Context, to link.Endpoint, o link.Offer, offset int64, target string) (spool.Receipt, error) {
	if o.Patch != nil {
		return c.putPatched(ctx, to, o, offset)
	}
	method := http.MethodPut
	via := c.pooled
	start := max(0, offset)
	if offset > 0 {
		method = http.MethodPatch
	}
	if offset > rereadQuickly || (offset > 0 && !c.Measured(to).Distant()) {
		via = c.oneShot // the collector first rereads its partial upload
	}
	req := c.newRequest(method, to, o.Name)
	req.URL.Opaque = target
	h := req.Header
	offerHeaders{c.asSent(o, c.peers.get(to.Address)), o.LateDigest != nil}.each(h.Set)
	setOrder(h, o)
	if offset != fromStart {
		h.Set(headerOffset, formatCount(offset))
	}
	if offset > 0 {
		h.Set("Content-Type", partialType)
		h.Set(headerComplete, formatBool(true))
	}
	if offset > 0 || o.LateDigest != nil { // a chunked body has no Content-Length
		h.Set(headerLength, formatCount(o.Size))
	}
	x := &exchange{
		body:    io.NewSectionReader(o.Body, start, o.Size-start),
		size:    o.Size - start,
		timeout: receiptTimeout(o.Size),
		access:  c.access,
		peer:    c.peers.get(to.Address),
	}
	x.mayResume = offset == 0
	x.noReplay = target != ""
	if paced, ok := o.Body.(link.PacedBody); ok {
		x.maxRead = paced.MaxRead()
	}
	var hashed *hashedFile
	if o.LateDigest != nil {
		hashed = newHashedFile(x.body, o)
		x.body = hashed
		x.trailer = hashed.trailer
	}
	if err := c.send(ctx, x, via, req, to); err != nil {
		return spool.Receipt{}, err
	}
	defer x.end()
	r, err := x.receipt(o, hashed)
	if e, ok := errors.AsType[*link.Error](err); ok && offset != fromStart {
		isUploadGone := offset > 0 && e.Status == http.StatusNotFound
		if e.Code == httpapi.CodeOffset || isUploadGone {
			return r, x.offsetError()
		}
	}
	return r, err
}

// send calls x.send, and compares tallies unless the inbox is known not to replace files.
func (c *Client) send(ctx context.Context, x *exchange, via *http.Transport, req *http.Request, to link.Endpoint) error {
	if !x.peer.ignoresPositions.Load() {
		c.setTallyHeader(req, to)
	}
	if err := x.send(ctx, via, req); err != nil {
		return err
	}
	c.recordTally(x.resp, to)
	return nil
}

// setOrder sets the headers that order the files of a request, given the first file. Relay-In-Order is
// also sent with a single file, because the response shows whether the collector can be sent ordered batches.
func setOrder(h http.Header, first link.Offer) {
	if first.InOrder {
		h.Set(headerInOrder, formatBool(true))
	}
	if first.After != "" {
		h.Set(headerAfter, formatKey(first.After))
	}
}

// asSent returns the offer as it is sent to a peer, with this node appended to its hops.
func (c *Client) asSent(o link.Offer, to *peer) link.Offer {
	if to.ignoresPositions.Load() {
		o.Position = spool.Position{}
		o.Resent = 0
	}
	if o.Run != nil && fsm.CheckIdent(o.Run.Pool) != nil { // like malformed hops, it must not block the file
		o.Run = nil
	}
	if o.Hops == "" {
		o.Hops = c.nodeID
		return o
	}
	// Anyone who can write to the outbox can store malformed hops. They must not block the file.
	hops, err := parseHops(o.Hops)
	switch {
	case err != nil:
		o.Hops = c.nodeID
	case c.nodeID != "":
		o.Hops = hops + ", " + c.nodeID
	default:
		o.Hops = hops
	}
	return o
}

// newRequest returns a request for the named file, or for the root path if name is empty.
func (c *Client) newRequest(method string, to link.Endpoint, name string) *http.Request {
	u := &url.URL{Scheme: "http", Host: to.Address, Path: "/" + name, RawPath: escapeName(name)}
	if c.access.Secure != nil {
		u.Scheme = "https"
		if to.Node != "" {
			u.Host = httpapi.AddressOf(to.Node, to.Address)
		}
	}
	req := &http.Request{
		Method:     method,
		URL:        u,
		Host:       to.Address,
		Header:     make(http.Header, 12),
		Proto:      "HTTP/1.1",
		ProtoMajor: 1,
		ProtoMinor: 1, // without the version, the transport ignores Expect
	}
	req.Header.Set("User-Agent", "bucket-relay")
	c.access.Authorize(req)
	mayCarryFiles := method == http.MethodPut || method == http.MethodPatch || method == http.MethodPost ||
		method == methodPatched
	if c.name != "" && mayCarryFiles {
		req.Header.Set(headerSender, c.name)
	}
	if c.source != "" && (mayCarryFiles || method == methodAsk || method == methodWho) {
		req.Header.Set(headerSource, c.source)
	}
	if to.Network != "" && to.Collector != "" {
		req.Header.Set(headerTo, to.Network+"/"+to.Collector)
	}
	return req
}

// rereadQuickly is the size in bytes of a partial upload that a collector rereads well within the
// stall timeout. At a distant collector, such an upload is resumed on a pooled connection.
const rereadQuickly = 8 << 20

// firstOffset returns the offset at which to resume an upload first. Offset 0 is always safe, because
// the collector corrects it, but the correction closes the connection. A distant collector is
// therefore asked with a HEAD, unless it may be bucket-relay for Node.js.
func (c *Client) firstOffset(ctx context.Context, to link.Endpoint, o link.Offer) (int64, error) {
	if mayBeLegacy(to) || !c.Measured(to).Distant() || o.Size <= resumeAbove {
		return 0, nil
	}
	req := c.newRequest(http.MethodHead, to, o.Name)
	req.Header.Set(headerKey, formatKey(o.Key))
	limited, cancel := dial.WithResponseTimeout(ctx, firstByteTimeout)
	defer cancel()
	limited = httptrace.WithClientTrace(limited, &httptrace.ClientTrace{
		GotConn: func(conn httptrace.GotConnInfo) { c.peers.get(to.Address).checkConn(conn, c.access) }, // the request names a file
	})
	resp, err := roundTrip(c.pooled, req.WithContext(limited))
	if err != nil {
		return 0, unreachable(ctx, to, err)
	}
	_ = resp.Body.Close() // the response to a HEAD has no body
	offset, err := parseCount(resp.Header.Get(headerOffset))
	if err != nil || resp.StatusCode != http.StatusNoContent || offset > o.Size {
		return 0, nil // the PUT gets the receipt or the rejection
	}
	return offset, nil
}

// offsetError returns the offset at which the response asks to resume.
func (x *exchange) offsetError() error {
	have, _ := parseCount(x.resp.Header.Get(headerOffset)) // 0 if it is missing or malformed
	return &spool.OffsetError{Have: have}
}
