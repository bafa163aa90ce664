package link

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Link sends files to one collector. It never chooses another collector, and it leaves retries to
// its caller. All methods are safe for concurrent use and return promptly when ctx ends.
type Link interface {
	// Send delivers the offers and returns one result per offer, in the same order. A result
	// without an error means that the collector has published the file. Every error is an
	// [*Error]. Send does not modify offers and does not read a body after it has returned.
	//
	// Send accepts any offers. Small files share one request if [Capabilities.Batches] is set.
	// Otherwise the files are sent one after another, until the collector as a whole fails.
	//
	// Either all offers have InOrder set, or none. If they do, the collector publishes them in their
	// order, and publishes none after the first that it lacks.
	Send(ctx context.Context, offers []Offer) []spool.Result

	// Probe checks that the collector is reachable. It stores nothing at the collector and is
	// cheap enough to call every second. An error is an [*Error].
	Probe(ctx context.Context) error

	// Settle sends the watermarks of an outbox without a file, so that the collector can drop the
	// ledger rows below them. It does nothing unless [Capabilities.Receipts] is true. An error is
	// an [*Error].
	Settle(ctx context.Context, outbox spool.SpoolID, marks []spool.Watermark) error

	// Ask returns the processing state of each file, in the order of keys. keys holds 1 to [MaxAsk]
	// idempotency keys of files whose receipts had Retain set. A collector of another cluster rejects
	// the query, unless cluster is "". Ask changes nothing at a collector of any kind.
	//
	// Ask returns either all states or an [*Error]. [CodeNotAcknowledged] means that the collector
	// itself has declined, so its receipts are now final. No other error says anything about the files.
	Ask(ctx context.Context, cluster string, keys []string) ([]spool.Processing, error)

	// Follow asks a worker for its load, and for the states of up to [MaxAsk] files. It is otherwise like Ask, and
	// [CodeNotAcknowledged] means that the collector is no worker. After any other error, the worker may have applied
	// the order.
	Follow(ctx context.Context, cluster string, f spool.Follow) (spool.WorkerReport, error)

	// Act applies an action for which [spool.WorkerAction.IsForJobs] is true to up to [spool.MaxJobs] files, and describes
	// them in the order of keys. [CodeNotAcknowledged] means that the collector does not offer the action. After any other
	// error, the collector may have applied it.
	Act(ctx context.Context, cluster string, action spool.WorkerAction, keys []string) ([]spool.Job, error)

	// Capabilities returns what the link has learned about the collector so far. The value
	// changes only during Send. Capabilities performs no I/O, so the caller may hold a lock.
	Capabilities() Capabilities

	// Path returns what is known about the network path to the collector. It changes whenever this
	// process exchanges data with the collector's host. Path performs no I/O, so the caller may hold a lock.
	Path() Path
}

// MaxAsk is the most files in one query.
const MaxAsk = 512

// Path describes the network path to a collector. The zero value means that no connection has been open
// yet.
type Path struct {
	RoundTrip time.Duration // excluding queueing delay
	Near      bool          // the collector is on this machine or on the local network
}

// Opener returns a new link to an endpoint. It performs no I/O. A link needs no Close, because its
// connections belong to the provider of the Opener. The caller keeps a link for as long as the
// endpoint is unchanged, since a new link has to learn the capabilities again.
type Opener func(Endpoint) Link

// Endpoint says where a collector is and which collector is expected there. It is comparable.
type Endpoint struct {
	Address string // host:port
	// Network and Collector identify the intended collector, so that another collector at the same
	// address rejects the requests. They are empty if the collector may not know these ids: in a
	// static network, or if no member runs the collector.
	Network, Collector string
	// Node is set if no member runs the collector. It is the id of a client node, or [NoNode].
	Node string
	// TableID is the id of the collector in the sender's table. It is never transmitted.
	TableID string
}

// NoNode is the [Endpoint.Node] of a collector that belongs to no node, such as a Node.js collector.
const NoNode = "-"

// EndpointOf returns the endpoint of a collector in a network's table. network is "" if the network
// is static or unknown. For an external collector, which no member runs, the endpoint has no
// network id or collector id, because that collector may belong to another network and have other
// ids there.
func EndpointOf(network string, c fsm.Collector) Endpoint {
	e := Endpoint{Address: c.HostPort(), TableID: string(c.ID)}
	if c.External {
		e.Node = cmp.Or(c.Node, NoNode)
	} else if network != "" {
		e.Network = network
		e.Collector = string(c.ID)
	}
	return e
}

// Capabilities describes what a collector supports. The zero value means that nothing is known yet.
// It is comparable.
type Capabilities struct {
	// Known reports that the link has determined the collector's protocol. It becomes false again
	// if other software appears to have taken over the address.
	Known bool
	// Legacy reports that the collector is bucket-relay for Node.js. It issues no receipts, checks
	// no digests and cannot resume an upload, so delivery is at-least-once. Legacy implies Known.
	Legacy bool
	// Batches reports that Send can deliver several small files in one request. It implies Known.
	Batches bool
	// Accepts is the level that the collector has announced. The link asks the collector only when a name needs a
	// higher level, so callers offer any legal name regardless of this field.
	Accepts spool.Acceptance
}

// Receipts reports whether the collector is known to issue receipts and to keep a ledger, so that
// sending a file again under the same idempotency key does not duplicate it.
func (c Capabilities) Receipts() bool { return c.Known && !c.Legacy }

// Offer is a file to deliver.
//
// Key, the idempotency key, is required and has 1–128 printable ASCII characters. Body provides
// Size bytes, directly or as a patch, and the collector verifies them against Digest. Several
// goroutines may read Body, one at a time.
type Offer struct {
	spool.Arrival
	Cluster string            // the intended cluster; a collector of another cluster rejects the file
	Settled []spool.Watermark // the watermarks of the outbox that issued Key
	// After is the idempotency key of an earlier file that the collector must have published, or "".
	// A collector that has no record of that file publishes nothing and responds [CodeAfterUnknown].
	// Offers share a request only if they have the same After.
	After string
	// Resume reports that the collector may have part of the file. Set it after an interrupted
	// attempt. It is ignored for a collector that cannot resume.
	Resume bool
	Body   io.ReaderAt
	// LateDigest returns the file's digest, or an error if the file has changed since it was opened. Set
	// it only if Digest is unknown. The link calls it after the last byte, possibly more than once, so
	// Body can compute the digest while it is read. An error prevents the collector from publishing
	// the file, and Send returns it with [CodeSource]. LateDigest requires a file of more than 64 KiB
	// and cannot be combined with Resume.
	LateDigest func() (spool.Digest, error)
	// Patch, if not nil, says that Body is a patch. Size and Digest still describe the file, and Digest is
	// required. Set it only if the receipt of the base had WantsPatches. After [CodePatchRejected], the caller
	// sends the whole file.
	Patch *Patch
}

// BodySize returns the number of bytes in Body.
func (o Offer) BodySize() int64 {
	if o.Patch != nil {
		return o.Patch.Size
	}
	return o.Size
}

// Patch describes a body in the format of package patch.
type Patch struct {
	Base     spool.Digest // of the version that the collector should have under the offer's name
	BaseSize int64
	Proof    [32]byte // shows that the sender has the content of the base
	Size     int64    // of the body
	// Locate returns the position in the body from which it yields the file from offset on. Only the goroutine
	// that calls Send calls it.
	Locate func(offset int64) (position int64, err error)
}
