package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// maxHops is how many nodes a file may pass through before it is rejected.
	maxHops = 16
	// bodyTimeout is the time in which a body must advance by dial.MinProgress bytes.
	bodyTimeout = 10 * time.Second
	// responseTimeout is how long writing a response may make no progress.
	responseTimeout = 30 * time.Second
)

// Inbox stores the files that a [Collector] receives. *inbox.Inbox implements it and documents the
// guarantees. All methods must be safe for concurrent use.
type Inbox interface {
	// Begin accepts or rejects a new file before its body is read.
	Begin(a spool.Arrival) (spool.Staging, error)
	// Resume continues an upload whose first offset bytes are on stable storage.
	Resume(a spool.Arrival, offset int64) (spool.Staging, error)
	// Progress returns the progress of an upload.
	Progress(key string) (spool.Progress, error)
	// PublishAll publishes several files together, so that they share the cost of syncing.
	PublishAll(files []spool.Staging) []spool.Result
	// Settle records the watermarks of an outbox. It does not block.
	Settle(id spool.SpoolID, marks []spool.Watermark)
	// AcknowledgesProcessed reports whether senders should retain their files until they are processed.
	AcknowledgesProcessed() bool
	// States returns the processing state of each file, by idempotency key.
	States(keys []string) ([]spool.Processing, error)
	// Knows reports whether the inbox has a ledger row or a watermark for an idempotency key. It works
	// regardless of AcknowledgesProcessed, and fails if the inbox is not open.
	Knows(key string) (bool, error)
}

// CollectorConfig configures a [Collector].
type CollectorConfig struct {
	ID      string // appears in every receipt
	Former  string // a previous id that senders may still use; "" for none
	Cluster string // files for other clusters are rejected; "" accepts all
	NodeID  string // shown in the response to GET /
	// Network returns the id of the node's network, or "" if the node has none yet or the network
	// is static. A request that names another network or another collector is rejected.
	Network func() string
	// Inbox returns the current inbox, which may change between calls.
	Inbox func() Inbox
	// Pause returns the active pause of the inbox, if it has one. Nil means that the inbox is never paused.
	Pause func() (httpapi.Pause, bool)
	// Subdirectories reports whether the inbox accepts names with slashes.
	Subdirectories bool
	// Tree reports whether the inbox accepts hidden names, directories and executable files.
	Tree bool
	// Updates reports whether a copied file replaces its earlier version, and a moved file replaces nothing.
	Updates bool
	// OpenBase opens the file that an arrival would replace, if its sender may use that file as the base of a
	// patch. If it is nil, the collector accepts no patches.
	OpenBase func(spool.Arrival) (spool.Base, error)
	// TakeOver is inbox.Inbox.TakeOver. If it is nil, the collector rejects such queries.
	TakeOver func(spool.Takeover) (spool.Matches, error)
	// Worker is nil unless the inbox has the option `worker`.
	Worker Worker
	// Replacement returns the present [Replacement] of the inbox. Nil stands for ReplacesNothing.
	Replacement func(context.Context) Replacement
	// IsClosing reports whether the server is waiting for its requests to end. Nil means that it never does.
	IsClosing func() bool
	// Jobs is nil unless the inbox acknowledges processed files.
	Jobs Jobs
	// MaxOpenFiles is the process's limit on open files, or 0 for no limit. Batches use at most a
	// quarter of it.
	MaxOpenFiles int
	// Authorize decides who may deliver files. Nil allows everyone.
	Authorize httpapi.Authorize
	// IsOwnHost reports whether the Host of a request stands for an inbox of a cluster. Nil accepts every host.
	IsOwnHost func(host, cluster string) bool
	// IsStranger reports whether an authorized sender may learn only what has happened to its own files. Identify must
	// return [spool.ProofNone] for it. Nil means that there are no such senders.
	IsStranger func(r *http.Request) bool
	// KeyScope returns the scope of the idempotency keys in an authorized request, such as the id of
	// its token. Equal keys of different scopes name different files. Nil puts all keys in one scope.
	KeyScope func(r *http.Request) string
	// Identify returns the credentials of an authorized request. Nil means that no sender can authenticate.
	Identify func(r *http.Request) spool.Sender
	// MayCollect reports whether the sender of an authorized request may be a worker of a cluster. Nil allows everyone.
	MayCollect func(r *http.Request, cluster string) bool
	// OutboxID returns the id under which the inbox records a sender's files; see inbox.Inbox.OutboxID. Nil lets
	// every sender use every outbox id.
	OutboxID func(id spool.SpoolID, from spool.Sender, bind bool) (spool.SpoolID, error)
	// NameSender returns [spool.Arrival.From] for a file. statedName and statedID are the name and the node id
	// that the sender states. Each is empty or satisfies [fsm.CheckIdent]. Nil leaves senders without names.
	NameSender func(from spool.Sender, statedName, statedID string) string
	// Logger gets a debug line for each file. Rejections that may need an operator's attention are
	// logged as warnings, at most once a minute per code.
	Logger *slog.Logger
}

// Collector is the endpoint that receives files:
//
//	PUT   /<escaped name>   send a file       201 or 200 with the receipt
//	POST  /                 send a batch      200 with a result for each file
//	HEAD  /<escaped name>   query progress    204, or 200 if the file is published
//	PATCH /<escaped name>   resume an upload  201 or 200, or 204 if more is expected
//	GET   /                 get a one-line description
//	RELAY-PATCH /<name>     send a patch      201 or 200 with the receipt
//	RELAY-ASK /             query processing  200 with a state for each file
//	RELAY-ASK /existing     take over files   200 with a match for each file
//	RELAY-ASK /<action>     direct a consumer 200 with a state for each file
//
// A body is not read until the inbox has accepted the file, so a peer that sends "Expect:
// 100-continue" does not transmit a rejected body. Only the body of a repeat without a digest is read
// to compare it. A complete file is published even if its sender has disconnected. A Collector is an
// http.Handler and is safe for concurrent use. It has no background goroutines and needs no Close.
type Collector struct {
	awaited awaitedLoad
	cfg     CollectorConfig
	origin  *http.CrossOriginProtection
	slots   chan struct{} // semaphore for batch parts that are staged but not yet published
	large   chan struct{} // semaphore for bodies that use large buffers
	uploads uploads

	comparisons comparisons

	mu     sync.Mutex
	warned map[string]time.Time // time of the last warning, by problem code; guarded by mu
}

// NewCollector returns the endpoint of one collector.
func NewCollector(cfg CollectorConfig) *Collector {
	slots := maxStagedParts
	if cfg.MaxOpenFiles > 0 {
		slots = min(slots, max(1, cfg.MaxOpenFiles/4))
	}
	return &Collector{
		cfg:    cfg,
		origin: http.NewCrossOriginProtection(),
		slots:  make(chan struct{}, slots),
		large:  make(chan struct{}, maxLarge),
		warned: map[string]time.Time{},
	}
}

// ServeHTTP implements [http.Handler].
func (c *Collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body := listen.PaceBody(w, r, bodyTimeout, dial.MinProgress)
	ctx, upload := c.uploads.start(r.Context(), body)
	defer upload.end()
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	if c.cfg.Subdirectories {
		w.Header().Set(headerSubdirectories, formatBool(true))
	}
	if c.cfg.OpenBase != nil {
		w.Header().Set(headerPatches, formatBool(true))
	}
	isCopied := len(r.Header[headerSource]) > 0
	if isCopied && c.cfg.Updates {
		w.Header().Set(headerUpdates, formatBool(true))
	}
	if isCopied || c.cfg.OpenBase != nil || c.cfg.Worker != nil {
		w.Header().Set(headerPositions, formatBool(true))
	}
	if isInOrder(r) {
		w.Header().Set(headerInOrder, formatBool(true))
	}
	if r.Method == methodWho {
		w.Header().Set(headerExtendedNames, formatBool(true))
		w.Header().Set(headerDeepPaths, formatBool(true))
	}
	if r.Method == methodWho && c.cfg.Tree {
		w.Header().Set(headerTree, formatBool(true))
	}
	meter := &compress.Meter{Body: body}
	respond, err := c.dispatch(r.WithContext(ctx), meter)
	w.Header().Set(headerAcceptPost, acceptedBatches)
	if err == nil || errors.Is(err, httpapi.ErrMethod) { // the latter is the response to methodWho
		c.confirmTally(w, r)
		c.stateReplacement(w, r)
	}
	isStranger := c.isStranger(r)
	if err == nil && !isStranger {
		c.announceLoad(w.Header(), r)
	}
	if meter.Slow() {
		w.Header().Set(headerSlowLink, formatBool(true))
	}
	// Limit the time for draining the body and for writing the response.
	body.GiveUp()
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout)) // net/http clears it afterwards
	if err == nil {
		respond(w)
		return
	}
	if off, ok := errors.AsType[*spool.OffsetError](err); ok {
		w.Header().Set(headerOffset, formatCount(off.Have))
	}
	if errors.Is(err, httpapi.ErrMethod) {
		w.Header().Set("Allow", c.allowedMethods(r.URL.Path))
	}
	if errors.Is(err, httpapi.ErrReconnect) {
		w.Header().Set("Connection", "close")
	}
	shown := httpapi.ProblemOf(err)
	if isStranger {
		shown = concealProblem(shown)
	}
	p := httpapi.WriteProblem(w, r, shown)
	c.logRejection(&p, err, "peer", r.RemoteAddr, "method", r.Method, "path", r.URL.Path)
}

// allowedMethods returns the Allow header for a path.
func (c *Collector) allowedMethods(path string) string {
	switch {
	case path != "/" && c.cfg.OpenBase != nil:
		return "HEAD, PATCH, PUT, " + methodPatched
	case path != "/":
		return "HEAD, PATCH, PUT"
	case c.cfg.Inbox().AcknowledgesProcessed():
		return "GET, HEAD, POST, " + methodAsk
	}
	return "GET, HEAD, POST"
}

// responseFunc writes a successful response.
type responseFunc func(w http.ResponseWriter)

// dispatch checks a request and calls the handler for its method.
func (c *Collector) dispatch(r *http.Request, body io.Reader) (responseFunc, error) {
	if err := c.cfg.Authorize.Check(r, httpapi.RightDeliver, c.cfg.Cluster); err != nil {
		return nil, err
	}
	if err := c.checkHost(r); err != nil {
		return nil, err
	}
	if err := c.origin.Check(r); err != nil {
		return nil, fmt.Errorf("%w: %w", httpapi.ErrCrossOrigin, err)
	}
	if err := c.checkTo(r); err != nil {
		return nil, err
	}
	root := r.URL.Path == "/"
	switch {
	case r.Method == http.MethodPut:
		return c.put(r, body)
	case r.Method == http.MethodPatch && !root:
		return c.patch(r, body)
	case r.Method == methodPatched && !root && c.cfg.OpenBase != nil:
		return c.putPatched(r, body)
	case r.Method == http.MethodHead && !root:
		return c.head(r)
	case r.Method == http.MethodPost && root:
		return c.batch(r, body)
	case r.Method == methodAsk && root:
		return c.ask(r, body)
	case c.isWorkerRequest(r) && c.isStranger(r):
		return nil, errStranger
	case c.isWorkerRequest(r):
		return c.act(r, body)
	case c.isJobsRequest(r):
		return c.actOnJobs(r, body)
	case r.Method == methodAsk && r.URL.Path == "/"+takeoverPath && c.cfg.TakeOver != nil:
		return c.takeOver(r, body, readTakeover)
	case r.Method == methodAsk && r.URL.Path == "/"+verifyPath && c.cfg.TakeOver != nil:
		return c.takeOver(r, body, readVerification)
	case (r.Method == http.MethodGet || r.Method == http.MethodHead) && root:
		return c.describe(r), c.checkPause()
	}
	return nil, httpapi.ErrMethod
}

// requestSender is the sender of all files in a request.
type requestSender struct {
	credentials spool.Sender
	statedName  string
	source      string
	tally       statedTally
	request     *http.Request
}

// senderOf returns the sender of an authorized request.
func senderOf(r *http.Request, credentials spool.Sender) (requestSender, error) {
	s := requestSender{credentials: credentials, request: r}
	p := headerParser{h: r.Header}
	p.read(headerSender, func(name string) error { s.statedName = name; return fsm.CheckIdent(name) })
	p.read(headerSource, func(source string) error { s.source = source; return fsm.CheckIdent(source) })
	p.read(headerTally, s.tally.parse)
	return s, p.err
}

// attribute records the sender of a file in its arrival.
func (c *Collector) attribute(a *spool.Arrival, s requestSender) {
	a.Sender = s.credentials
	a.Source = s.source
	a.Collector = c.cfg.ID
	a.Confirmed = s.tally.confirmed
	if c.cfg.NameSender != nil {
		a.From = c.cfg.NameSender(s.credentials, s.statedName, lastHop(a.Hops))
	}
	if a.Run != nil && !a.Run.IsAnonymous && !c.maySpeakFor(s, a.Run.Pool) {
		a.Run = nil
	}
}

// maySpeakFor reports whether a sender may state the runs of a pool. Any other sender could make the inbox remove or drop
// that pool's results.
func (c *Collector) maySpeakFor(s requestSender, pool string) bool {
	if c.cfg.MayCollect == nil || c.cfg.MayCollect(s.request, pool) {
		return true
	}
	if c.shouldWarn(headerRun) {
		c.cfg.Logger.Warn("a sender states results of a pool for which it may not collect; they arrive as ordinary files",
			"peer", s.request.RemoteAddr, "pool", pool, "remedy", "give the worker one token with the scopes to collect and to send")
	}
	return false
}

// describe returns a one-line description for a person who opens the port.
func (c *Collector) describe(r *http.Request) responseFunc {
	var who string
	if !c.isStranger(r) {
		who = fmt.Sprintf(" %s of cluster %q on node %s", c.cfg.ID, c.cfg.Cluster, c.cfg.NodeID)
	}
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = fmt.Fprintf(w, "bucket-relay collector%s: PUT /<name> delivers a file\n", who) // the peer may be gone
	}
}

// checkTo rejects a request that is meant for another collector. Addresses are reused, and the
// sender's table may be stale. A node that is in no network reports that it is unavailable, because
// it may be about to join the sender's network.
func (c *Collector) checkTo(r *http.Request) error {
	var network, id string
	p := headerParser{h: r.Header}
	p.read(headerTo, func(s string) (err error) { network, id, err = parseTo(s); return })
	own := c.cfg.Network()
	switch {
	case p.err != nil:
		return p.err
	case network == "":
		return nil
	case own == "":
		return fmt.Errorf("%w: the node has not joined a network yet", httpapi.ErrUnavailable)
	case network != own:
		return fmt.Errorf("%w: this inbox belongs to another network", httpapi.ErrWrongCollector)
	case id != c.cfg.ID && (id != c.cfg.Former || id == ""):
		return fmt.Errorf("%w: this is inbox %s", httpapi.ErrWrongCollector, c.cfg.ID)
	}
	return nil
}

// checkPause rejects a file, a takeover or a probe while the inbox is paused. Queries about earlier files still work,
// so that senders can release the files that they retain.
func (c *Collector) checkPause() error {
	if c.cfg.Pause == nil {
		return nil
	}
	if pause, isPaused := c.cfg.Pause(); isPaused {
		return pause.Problem()
	}
	return nil
}

// checkPauseFor is like checkPause for the file in a request. It accepts the files of the Node.js uploader, which
// deletes a file without reading the response. A rejection would lose the file.
func (c *Collector) checkPauseFor(r *http.Request) error {
	err := c.checkPause()
	if err == nil || !isFromLegacyUploader(r) {
		return err
	}
	if c.shouldWarn(link.CodePaused) {
		c.cfg.Logger.Warn("the paused inbox accepts files from bucket-relay for Node.js, which would lose a rejected file",
			"peer", r.RemoteAddr, "remedy", "stop that uploader during the pause")
	}
	return nil
}

// checkName rejects a name with a slash unless subdirectories are enabled.
func (c *Collector) checkName(name string) error {
	if !c.cfg.Subdirectories && strings.Contains(name, "/") {
		add := message.Run("add").With("--collect", message.Word(cmp.Or(c.cfg.Cluster, "CLUSTER"))).With("--subdirectories")
		return message.Errorf("%w: the name contains a slash, which this inbox accepts only with `subdirectories: true`; "+
			"run %s on its node", spool.ErrName, add.Mention())
	}
	return nil
}

// check rejects an offer for another cluster or with too many hops, and passes the sender's
// watermarks to the inbox. It returns the offer's idempotency key as the inbox knows it.
func (c *Collector) check(o link.Offer, keys keySpace) (scopedKey string, err error) {
	if o.Cluster != "" && c.cfg.Cluster != "" && o.Cluster != c.cfg.Cluster {
		return "", fmt.Errorf("%w: this inbox serves cluster %s", httpapi.ErrWrongCluster, c.cfg.Cluster)
	}
	if hops := strings.Count(o.Hops, ",") + 1; hops > maxHops {
		return "", fmt.Errorf("%w: the file has passed %d nodes, and the limit is %d", httpapi.ErrTooManyHops, hops, maxHops)
	}
	if scopedKey, err = keys.scoped(o.Key); err != nil {
		return "", err
	}
	if len(o.Settled) > 0 {
		if id, err := spool.ParseID(spool.BareKey(scopedKey)); err == nil { // only item ids have watermarks
			c.cfg.Inbox().Settle(id.Spool, o.Settled)
		}
	}
	return scopedKey, nil
}

// receipt completes the inbox's result for a file. A file that was already delivered or settled
// counts as a success.
func (c *Collector) receipt(r spool.Receipt, err error, d *delivery) (spool.Receipt, error) {
	if delivered, ok := errors.AsType[*spool.DeliveredError](err); ok {
		r = delivered.Receipt
		r.Duplicate = true
		err = nil
	}
	if settled, ok := errors.AsType[*spool.SettledError](err); ok {
		r = spool.Receipt{ID: settled.ID, Name: d.Name, Duplicate: true, Settled: true}
		err = nil
	}
	if d.hasAlias() {
		r.ID = d.Key
	}
	r.Collector = c.cfg.ID
	r.Durability = DurabilityGroup
	if d.isFromStranger {
		r = concealReceipt(r)
	}
	return r, err
}

func (c *Collector) logDelivery(r spool.Receipt, started time.Time) {
	if !c.cfg.Logger.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	c.cfg.Logger.Debug("file delivered", "item", r.ID, "name", r.Name, "published_as", r.PublishedAs,
		"bytes", r.Size, "duplicate", r.Duplicate, "duration", time.Since(started))
}

// warningPause is the minimum interval between warnings with the same code.
const warningPause = time.Minute

// unwritablePause is the warningPause for an obstacle. Senders try it every minute, and the inbox's status reports it.
const unwritablePause = 24 * time.Hour

// routineCodes holds the codes of rejections that need no operator action.
var routineCodes = map[string]bool{
	"bad-header":           true,
	"under-way":            true,
	"too-slow":             true,
	"short-body":           true,
	"unknown-upload":       true,
	"method":               true,
	httpapi.CodeOffset:     true,
	link.CodeBehind:        true,
	link.CodePatchRejected: true,
	link.CodeAtLimit:       true,
	link.CodeRunIncomplete: true,
}

// logRejection logs a rejection. It logs a warning if an operator may have to act, at most once per
// warningPause and code. Other rejections are logged at debug level.
func (c *Collector) logRejection(p *httpapi.Problem, err error, attrs ...any) {
	level := slog.LevelDebug
	isRoutine := routineCodes[p.Code] || p.Paused || errors.Is(err, context.Canceled)
	if !isRoutine && c.shouldWarn(p.Code) {
		level = slog.LevelWarn
	}
	attrs = append(attrs, "code", p.Code, "request_id", p.RequestID, "err", err)
	c.cfg.Logger.Log(context.Background(), level, "delivery rejected", attrs...)
}

// shouldWarn reports whether a warning with the given code is due, and if so records its time.
func (c *Collector) shouldWarn(code string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	pause := warningPause
	if code == link.CodeUnwritable {
		pause = unwritablePause
	}
	if time.Since(c.warned[code]) < pause {
		return false
	}
	c.warned[code] = time.Now()
	return true
}
