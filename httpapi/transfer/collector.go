package transfer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxHops is how many nodes a file may have passed before it is refused.
	maxHops = 16
	// minRate is how fast a body must arrive, in bytes per second, and rateWindow the
	// time over which that is asked, so also the longest stall.
	minRate    = 16 << 10
	rateWindow = 10 * time.Second
	// answerTime is how long a peer may take to read an answer.
	answerTime = 30 * time.Second
)

// Inbox is where a [Collector] puts files. An *inbox.Inbox is one, and its comments say
// what the methods promise. All of them may be called at the same time.
type Inbox interface {
	// Begin decides about a new file before its body is read.
	Begin(a spool.Arrival) (spool.Staging, error)
	// Resume goes on with a file of which offset bytes are on stable storage.
	Resume(a spool.Arrival, offset int64) (spool.Staging, error)
	// Progress tells how far an upload has come.
	Progress(key string) (spool.Progress, error)
	// PublishAll is Publish for files that came together, which share the cost of
	// becoming durable.
	PublishAll(files []spool.Staging) []spool.Result
	// Settle notes up to where everything of an outbox is over. It returns at once.
	Settle(id spool.SpoolID, marks []spool.Mark)
}

// CollectorConfig says what a collector is and where it puts files.
type CollectorConfig struct {
	ID      string // stands in every receipt
	Former  string // another id that senders may know it by; "" for none
	Cluster string // that it collects for; a file meant for another is refused. "" takes any
	NodeID  string // for the line at GET /
	// Network returns the id of the node's network, "" for none yet or a static one.
	// A request that says that it is for a collector of another network, or for
	// another collector of this one, is refused.
	Network func() string
	// Inbox returns the inbox, which may become another one.
	Inbox func() Inbox
	// Subdirectories says that the inbox takes names with slashes.
	Subdirectories bool
	// MaxOpenFiles is the limit of the process, of which batches take a quarter at most; 0 for none.
	MaxOpenFiles int
	// Authorize decides who may deliver; nil lets everybody.
	Authorize httpapi.Authorize
	// KeyScope returns the scope of the idempotency keys in an authorized request, such as the id of
	// its token. Equal keys of different scopes name different files. Nil puts all keys in one scope.
	KeyScope func(r *http.Request) string
	// Logger gets a line per file at debug, and refusals that someone may have
	// to act on as warnings, at most one a minute for each kind.
	Logger *slog.Logger
}

// Collector is the endpoint that files are delivered to:
//
//	PUT   /<escaped name>  a file            201 or 200 with its receipt
//	POST  /                a batch           200 with one line per part
//	HEAD  /<escaped name>  how far is it?    204, or 200 when it is published
//	PATCH /<escaped name>  the rest of it    201 or 200, or 204 when more is to come
//	GET   /                what this is, in one line
//
// Nothing of a body is read before the inbox has decided to take it, so a peer
// that says "Expect: 100-continue" sends none in vain. A file whose body is
// whole is published even if its sender is gone by then. A Collector is an
// http.Handler and safe for concurrent use; it starts nothing and needs no
// Close.
type Collector struct {
	cfg    CollectorConfig
	origin *http.CrossOriginProtection
	window time.Duration // rateWindow, but for tests
	slots  chan struct{} // one for each part of a batch that is staged and not yet published
	large  chan struct{} // one for each body that has large buffers

	mu     sync.Mutex
	warned map[string]time.Time // when each code of a refusal was last warned of; guarded by mu
}

// NewCollector returns the endpoint of one collector.
func NewCollector(cfg CollectorConfig) *Collector {
	slots := maxStagedParts
	if cfg.MaxOpenFiles > 0 {
		slots = min(slots, max(1, cfg.MaxOpenFiles/4))
	}
	return &Collector{
		cfg: cfg, origin: http.NewCrossOriginProtection(), window: rateWindow,
		slots: make(chan struct{}, slots), large: make(chan struct{}, maxLarge), warned: map[string]time.Time{},
	}
}

// ServeHTTP answers one request.
func (c *Collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body := httpapi.PaceBody(w, r, c.window, minRate)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	if c.cfg.Subdirectories {
		w.Header().Set(headerSubdirectories, formatBool(true))
	}
	if r.Method == methodWho {
		w.Header().Set(headerExtendedNames, formatBool(true))
	}
	answer, err := c.dispatch(r, body)
	// What is left of the body, and the answer, have a time.
	body.GiveUp()
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTime)) // net/http takes it off again
	if err == nil {
		answer(w)
		return
	}
	if off, ok := errors.AsType[*spool.OffsetError](err); ok {
		w.Header().Set(headerOffset, formatCount(off.Have))
	}
	if errors.Is(err, httpapi.ErrMethod) {
		allowed := "HEAD, PATCH, PUT"
		if r.URL.Path == "/" {
			allowed = "GET, HEAD, POST"
		}
		w.Header().Set("Allow", allowed)
	}
	p := httpapi.WriteProblem(w, r, err)
	c.logRefusal(&p, err, "peer", r.RemoteAddr, "method", r.Method, "path", r.URL.Path)
}

// answerFunc writes an answer that is no refusal.
type answerFunc func(w http.ResponseWriter)

// dispatch does what a request asks for.
func (c *Collector) dispatch(r *http.Request, body *httpapi.PacedBody) (answerFunc, error) {
	if err := c.cfg.Authorize.Check(r, httpapi.RightDeliver, c.cfg.Cluster); err != nil {
		return nil, err
	}
	if err := c.origin.Check(r); err != nil {
		return nil, fmt.Errorf("%w: %w", httpapi.ErrCrossOrigin, err)
	}
	if err := c.checkTo(r.Header); err != nil {
		return nil, err
	}
	root := r.URL.Path == "/"
	switch {
	case r.Method == http.MethodPut:
		return c.put(r, body)
	case r.Method == http.MethodPatch && !root:
		return c.patch(r, body)
	case r.Method == http.MethodHead && !root:
		return c.head(r)
	case r.Method == http.MethodPost && root:
		return c.batch(r, body)
	case (r.Method == http.MethodGet || r.Method == http.MethodHead) && root:
		return c.hello, nil
	}
	return nil, httpapi.ErrMethod
}

// keyScope returns the scope of the idempotency keys in a request.
func (c *Collector) keyScope(r *http.Request) string {
	if c.cfg.KeyScope == nil {
		return ""
	}
	return c.cfg.KeyScope(r)
}

// hello says in a line what this is, for a person who has found the port.
func (c *Collector) hello(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprintf(w, "bucket-relay collector %s of cluster %q on node %s: PUT /<name> delivers a file\n",
		c.cfg.ID, c.cfg.Cluster, c.cfg.NodeID) // the peer may be gone
}

// checkTo refuses a request for another collector: addresses are used again, and
// the sender may not have heard of it yet. One of a node that is in no network is
// meant by no table that says so, or will be in a moment.
func (c *Collector) checkTo(h http.Header) error {
	var network, id string
	p := headerParser{h: h}
	p.read(headerTo, func(s string) (err error) { network, id, err = parseTo(s); return })
	own := c.cfg.Network()
	switch {
	case p.err != nil:
		return p.err
	case network == "":
		return nil
	case own == "":
		return fmt.Errorf("%w: the node is in no network", httpapi.ErrUnavailable)
	case network != own:
		return fmt.Errorf("%w: it is of another network", httpapi.ErrWrongCollector)
	case id != c.cfg.ID && (id != c.cfg.Former || id == ""):
		return fmt.Errorf("%w: it is %s", httpapi.ErrWrongCollector, c.cfg.ID)
	}
	return nil
}

// checkName refuses a name with a slash where there are no subdirectories.
func (c *Collector) checkName(name string) error {
	if !c.cfg.Subdirectories && strings.Contains(name, "/") {
		return fmt.Errorf("%w: it has a slash, and this collector takes files into directories only with `subdirectories: true`", spool.ErrName)
	}
	return nil
}

// check refuses what this collector must not take, whatever the inbox says, and
// passes on what the sender says of earlier files.
func (c *Collector) check(o Offer) error {
	if o.Cluster != "" && c.cfg.Cluster != "" && o.Cluster != c.cfg.Cluster {
		return fmt.Errorf("%w: this one serves %s", httpapi.ErrWrongCluster, c.cfg.Cluster)
	}
	if hops := strings.Count(o.Hops, ",") + 1; hops > maxHops {
		return fmt.Errorf("%w: %d, more than %d", httpapi.ErrTooManyHops, hops, maxHops)
	}
	if len(o.Settled) > 0 {
		if id, err := spool.ParseID(o.Key); err == nil { // a stranger's key has no marks
			c.cfg.Inbox().Settle(id.Spool, o.Settled)
		}
	}
	return nil
}

// receipt completes what the inbox says of an arrival. That it had the file before is no
// failure.
func (c *Collector) receipt(r Receipt, err error, name string) (Receipt, error) {
	if had, ok := errors.AsType[*spool.DeliveredError](err); ok {
		r, r.Duplicate, err = had.Receipt, true, nil
	}
	if over, ok := errors.AsType[*spool.SettledError](err); ok {
		r, err = Receipt{ID: over.ID, Name: name, Duplicate: true, Settled: true}, nil
	}
	r.Collector, r.Durability = c.cfg.ID, DurabilityGroup
	return r, err
}

func (c *Collector) logDelivery(r Receipt, started time.Time) {
	if !c.cfg.Logger.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	c.cfg.Logger.Debug("file delivered", "item", r.ID, "name", r.Name, "published_as", r.PublishedAs,
		"bytes", r.Size, "duplicate", r.Duplicate, "duration", time.Since(started))
}

// warningPause is how long a kind of refusal is not warned of again.
const warningPause = time.Minute

// quiet are the codes of refusals for which nobody has to do anything.
var quiet = map[string]bool{
	"bad-header": true, "under-way": true, "too-slow": true, "short-body": true, "unknown-upload": true, "method": true,
	httpapi.CodeOffset: true,
}

// logRefusal writes a refusal to the log: as a warning when someone may have to
// act, but not for every file of a million.
func (c *Collector) logRefusal(p *httpapi.Problem, err error, attrs ...any) {
	level := slog.LevelDebug
	c.mu.Lock()
	if now := time.Now(); !quiet[p.Code] && now.Sub(c.warned[p.Code]) >= warningPause {
		level, c.warned[p.Code] = slog.LevelWarn, now
	}
	c.mu.Unlock()
	attrs = append(attrs, "code", p.Code, "request_id", p.RequestID, "err", err)
	c.cfg.Logger.Log(context.Background(), level, "delivery refused", attrs...)
}
