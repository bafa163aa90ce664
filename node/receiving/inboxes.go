package receiving

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Network is the part of the node's network that assigns ids and ports to collectors. See [network.Collectors].
type Network interface {
	// AddLater adds a collector to a running node. The network calls Inboxes.Open when it has a port.
	AddLater(ctx context.Context, c config.Collector) error
	// Drop stops the registration of the collector whose inbox is at path.
	Drop(ctx context.Context, path string) error
	Registrations() []network.Registration
}

// Config configures Inboxes. All fields but Machine, Backlog, Guard, Tunnels, Pause, Mode, Reopened, OnMemberName and History
// are required.
type Config struct {
	Machine   *dial.Machine // opens the ports
	DataDir   string
	Backlog   *datadir.Backlog // holds the writes that a full data directory rejects
	NodeID    string
	IsMember  bool
	NetworkID func() string // returns "" while the id is unknown
	Network   Network
	Guard     *keyring.Guard // authenticates connections; nil in an open network
	Authorize httpapi.Authorize
	// Tunnels returns the listener for the tunnels to a collector, or nil. If exclusive is set, the
	// collector opens no port.
	Tunnels func(fsm.CollectorID) (ln net.Listener, exclusive bool)
	// Mode returns the mode of a cluster, or "" if it is unknown. Reopened is called after an inbox has got other settings
	// than before, without a reload. Neither may block.
	Mode     func(fsm.ClusterName) fsm.Mode
	Reopened func()
	// Pause returns the active pause of a collector, if it has one. It must not block.
	Pause  func(fsm.CollectorID) (httpapi.Pause, bool)
	Mounts *diskguard.Mounts
	Own    *disk.Own // the node's own files, which no inbox replaces or reveals; may be nil
	// CheckDirectory, if not nil, returns why a directory must not be opened.
	CheckDirectory func(path string) error
	// Identify returns the credentials of an authorized upload. Nil means that no sender can authenticate.
	Identify func(*http.Request) spool.Sender
	// These functions are the fields of transfer.CollectorConfig. They may be nil.
	IsOwnHost  func(host, cluster string) bool
	IsStranger func(*http.Request) bool
	KeyScope   func(*http.Request) string
	MayCollect func(r *http.Request, cluster string) bool
	// OnMemberName gets the id and the name that a sender with the network key states. It must not block.
	OnMemberName func(id, name string)
	History      *history.Log
	Arrived      func(Arrival) // called for each published file; may be nil, and must not block
	Fail         func(error)   // called when a collector stops listening, so that the node cannot continue
	Logger       *slog.Logger
	// AdminAddr, Cache and DropResults are required only for a collector with IsOfWork. DropResults removes all results of
	// jobs from the node's outbox. It may be called again for the same jobs.
	AdminAddr   func() string
	Cache       *cache.Jobs
	DropResults func(context.Context, []spool.TrackingID) error
	// Syncs may be set for that collector. It ends before the inbox takes a file that no sender retains.
	Syncs *disk.Deferral
	// HeldJobs, if not nil, counts the jobs of that collector whose results have reached no inbox. It must not block.
	HeldJobs func() int
	// ReplacementBehind, if not nil, says whether newer results replace older ones wherever an outbox sends them.
	ReplacementBehind func(ctx context.Context, outboxDir string) transfer.Replacement
}

// Inboxes holds the collectors of a node. Safe for concurrent use.
type Inboxes struct {
	cfg     Config
	life    context.Context // ends when the node closes
	log     *slog.Logger
	ledgers *ledgerRecords
	served  *datadir.Index[string] // the ledger id of each served inbox, by path; see isServedLocked
	senders senders
	names   *senderNames

	mu      sync.Mutex       // guards the fields below; never held during I/O
	roles   []*role          // copy-on-write
	added   chan struct{}    // closed and replaced when a role is added
	unbound map[string]error // why a collector cannot listen, by inbox
}

// New loads the saved state from the data directory. It opens no inbox. life must end when the node
// begins to close.
func New(life context.Context, cfg Config) (*Inboxes, error) {
	ledgers, err := openLedgerRecords(cfg)
	if err != nil {
		return nil, err
	}
	served, err := datadir.OpenDeferredIndex[string](filepath.Join(cfg.DataDir, datadir.ServedFile), "inboxes", cfg.Backlog)
	if err != nil {
		return nil, fmt.Errorf("%w; remove it", err)
	}
	return &Inboxes{
		cfg:     cfg,
		life:    life,
		log:     cfg.Logger,
		ledgers: ledgers,
		served:  served,
		names:   &senderNames{onMember: cfg.OnMemberName},
		added:   make(chan struct{}),
		unbound: map[string]error{},
	}, nil
}

// Open opens the inbox of a collector and starts to listen. former is a previous id of the
// collector, or "". The only inbox error that Open returns is spool.ErrLocked, and only with
// exclusive. After any other error the inbox is reported as stuck, and Check retries.
func (in *Inboxes) Open(
	ctx context.Context, c config.Collector, former fsm.CollectorID, exclusive bool,
) (closeCollector func(context.Context) error, _ error) {
	log := in.log.With("component", "collector", "collector", c.ID, "cluster", c.Cluster)
	col := &collector{configured: c, former: former, log: log, started: time.Now()}
	col.role.Store(in.newRole(col, c))
	in.checkOne(col, diskguard.OpenWait)
	if err := col.role.Load().inbox.Load().Err(); exclusive && errors.Is(err, spool.ErrLocked) {
		return nil, errors.Join(fmt.Errorf("inbox %s: %w", c.ID, err), col.closeInbox())
	}
	listeners, err := in.listeners(context.WithoutCancel(ctx), col) // the inbox may have used up the caller's time
	if err != nil {
		return nil, errors.Join(fmt.Errorf("inbox %s: %w", c.ID, err), col.closeInbox())
	}
	col.server = access.NewServer(context.Background(), in.handlerOf(col), log)
	for _, ln := range listeners {
		col.server.Start(compress.NewListener(transfer.Listener{Listener: in.cfg.Guard.ListenAll(ln)},
			compress.DefaultLimit, log), func(err error) {
			in.cfg.Fail(fmt.Errorf("inbox %s stopped listening: %w", c.ID, err))
		})
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.roles = append(slices.Clone(in.roles), col.role.Load())
	close(in.added)
	in.added = make(chan struct{})
	log.Info("collecting", "address", col.server.Addr(), "inbox", c.Spool)
	return func(ctx context.Context) error { return in.remove(ctx, col) }, nil
}

// newRole returns a role of a collector for the settings c. Its inbox is not open yet.
func (in *Inboxes) newRole(col *collector, c config.Collector) *role {
	r := &role{collector: col, cfg: c, each: eachWatcher{watch: each.Watch{Inbox: c.Spool}}}
	if c.IsOfWork {
		r.useCache(in.life, in.cfg.Cache, in.cfg.DropResults)
		r.heldJobs = in.cfg.HeldJobs
		r.syncs = in.cfg.Syncs
	}
	r.worker = r.newWorker()
	r.open = func() (*inbox.Inbox, error) { return in.openInbox(r, col.log) }
	r.inbox.Store(inbox.Unavailable(diskguard.ErrOpening))
	r.each.status.Store(&EachStatus{})
	r.handler = transfer.NewCollector(transfer.CollectorConfig{
		ID:             string(c.ID),
		Former:         string(col.former),
		Cluster:        string(c.Cluster),
		NodeID:         in.cfg.NodeID,
		Network:        in.cfg.NetworkID,
		MaxOpenFiles:   disk.MaxOpenFiles(),
		Inbox:          r.endpoint,
		Subdirectories: c.Subdirectories,
		Tree:           c.Tree,
		Authorize:      col.recordingContact(in.cfg.Authorize),
		Identify:       in.senders.recording(in.cfg.Identify),
		MayCollect:     in.cfg.MayCollect,
		NameSender:     in.names.of,
		KeyScope:       in.cfg.KeyScope,
		IsOwnHost:      in.cfg.IsOwnHost,
		IsStranger:     in.cfg.IsStranger,
		Logger:         col.log,
		Updates:        c.Updates(),
		OpenBase:       r.baseOpener(),
		OutboxID:       r.outboxID,
		TakeOver:       r.takeOver,
		Worker:         r.worker,
		Replacement:    func(ctx context.Context) transfer.Replacement { return in.replacement(ctx, r) },
		IsClosing:      r.isClosing.Load,
		Jobs:           in.newJobs(r, col.log),
		Pause:          func() (httpapi.Pause, bool) { return in.closingPause(c.ID) },
	})
	if c.IsMirror() || c.Updates() {
		r.handler = transfer.WithInboxID(r.handler, r.ledger.Load)
	}
	return r
}

// Check checks every inbox. It opens an inbox that is not open yet, and switches to the directory
// that is now at an inbox's path. A hung inbox delays the others once, by diskguard.CheckWait.
func (in *Inboxes) Check(ctx context.Context) {
	for _, r := range in.all() {
		if ctx.Err() != nil {
			return
		}
		in.checkOne(r.collector, diskguard.CheckWait)
	}
	in.SaveLedgers()
}

// Close closes all collectors concurrently. Requests in flight may finish until ctx ends. An inbox
// whose disk hangs results in diskguard.ErrStalled.
func (in *Inboxes) Close(ctx context.Context) error {
	in.SaveLedgers()
	return diskguard.CloseAll(ctx, in.all())
}

// Monitor returns the disk monitor of the inbox at path, or nil. Tests use it to simulate a hung disk.
func (in *Inboxes) Monitor(path string) *disk.Monitor {
	for _, r := range in.all() {
		if r.cfg.Spool == path {
			return &r.monitor
		}
	}
	return nil
}

// ListenErr returns why the collector of the inbox at path cannot listen, or nil.
func (in *Inboxes) ListenErr(path string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.unbound[path]
}

// Has reports whether a collector belongs to this node, even if it does not listen yet.
func (in *Inboxes) Has(id fsm.CollectorID) bool {
	return slices.ContainsFunc(in.all(), func(r *role) bool { return r.cfg.ID == id }) ||
		slices.ContainsFunc(in.cfg.Network.Registrations(), func(r network.Registration) bool { return r.ID == id })
}

// all returns the running collectors.
func (in *Inboxes) all() []*role {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.roles
}

// listeners opens the listeners of a collector: its port, and the listener for tunnels. It has at
// least one of them.
func (in *Inboxes) listeners(ctx context.Context, col *collector) (_ []net.Listener, err error) {
	var tunnels net.Listener
	var exclusive bool
	if in.cfg.Tunnels != nil {
		tunnels, exclusive = in.cfg.Tunnels(col.configured.ID)
	}
	if exclusive {
		return []net.Listener{tunnels}, nil
	}
	col.listener, err = in.listen(ctx, col.configured)
	switch {
	case tunnels == nil:
		return []net.Listener{col.listener}, err
	case err != nil:
		return nil, errors.Join(err, tunnels.Close())
	}
	return []net.Listener{col.listener, tunnels}, nil
}

// recordingContact wraps an authorization function so that it records the time of the last sender.
func (c *collector) recordingContact(allow httpapi.Authorize) httpapi.Authorize {
	return func(req *http.Request, right httpapi.Right, cluster string) error {
		err := allow(req, right, cluster)
		if err == nil {
			c.contacted.Store(time.Now().Unix())
		}
		return err
	}
}

// listen opens the port of a collector and records a failure for ListenErr. A port that is in use
// is not recorded, because the registrar then asks for another one.
func (in *Inboxes) listen(ctx context.Context, c config.Collector) (*listen.Listener, error) {
	ln, err := listen.TCP(ctx, in.cfg.Machine, net.JoinHostPort(c.Address, strconv.Itoa(c.Port)), listen.DefaultLimits())
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.unbound, c.Spool)
	if err != nil && !dial.Is(err, syscall.EADDRINUSE) {
		in.unbound[c.Spool] = err
	}
	return ln, err
}

// remove closes a collector, for example to reopen it with another port or id.
func (in *Inboxes) remove(ctx context.Context, col *collector) error {
	in.mu.Lock()
	in.roles = slices.DeleteFunc(slices.Clone(in.roles), func(one *role) bool { return one.collector == col })
	in.mu.Unlock()
	return col.Close(ctx)
}

// NamedFirst sorts collectors with a configured id first, so that no other collector resumes such an
// id from an earlier run.
func NamedFirst(all []config.Collector) []config.Collector {
	named := slices.DeleteFunc(slices.Clone(all), func(c config.Collector) bool { return c.ID == "" })
	return append(named, slices.DeleteFunc(slices.Clone(all), func(c config.Collector) bool { return c.ID != "" })...)
}

// CloseRemoved closes the inboxes that were removed or changed. was and next are the old and the
// new configuration. It returns the inboxes that stay open, the ids of the collectors that no
// longer have an inbox, and descriptions of the failures.
func (in *Inboxes) CloseRemoved(
	ctx context.Context, was, next []config.Collector,
) (stay []config.Collector, orphans []fsm.CollectorID, failed []health.Failure) {
	in.SaveLedgers() // a moved inbox needs the records of its former directory
	for _, c := range was {
		if slices.Contains(next, c) {
			stay = append(stay, c)
			continue
		}
		id, err := in.drop(ctx, c)
		if err != nil {
			stay = append(stay, c)
			failed = append(failed, in.logFailure(c, "closed", err))
		} else if id != "" && !slices.ContainsFunc(next, func(one config.Collector) bool { return one.Spool == c.Spool || one.ID == id }) {
			orphans = append(orphans, id)
		}
	}
	return stay, orphans, failed
}

// OpenAdded opens the new and changed inboxes. Those are the entries of next that are missing from
// current. It returns current with the opened inboxes appended, and descriptions of the failures.
func (in *Inboxes) OpenAdded(ctx context.Context, current, next []config.Collector) (_ []config.Collector, failed []health.Failure) {
	for _, c := range next {
		if hasPath(current, c.Spool) {
			continue
		}
		if slices.ContainsFunc(current, func(one config.Collector) bool { return one.Cluster == c.Cluster && !hasPath(next, one.Spool) }) {
			failed = append(failed, in.logFailure(c, "opened", errPredecessorOpen))
			continue
		}
		if err := in.cfg.Network.AddLater(ctx, c); err != nil {
			failed = append(failed, in.logFailure(c, "opened", err))
			continue
		}
		current = append(current, c)
	}
	return current, failed
}

// errPredecessorOpen keeps a moved inbox from getting a new collector.
var errPredecessorOpen = errors.New("a removed inbox of its cluster is still open")

func hasPath(all []config.Collector, path string) bool {
	return slices.ContainsFunc(all, func(c config.Collector) bool { return c.Spool == path })
}

// RetryUnopened retries the inboxes that are not open and describes the remaining failures. A new
// collector opens its inbox when the network has assigned its port, so the call waits for that.
func (in *Inboxes) RetryUnopened(want []config.Collector) (lines []message.Text) {
	deadline := time.Now().Add(diskguard.ReloadWait)
	for _, c := range want {
		r := in.awaitRole(c.Spool, deadline)
		if r == nil {
			lines = append(lines, message.Format("inbox %s is not open yet: %s", message.InboxDir(c.Spool), in.notListeningReason(c.Spool)))
			continue
		}
		if r.stopReason() != "" {
			in.checkOne(r.collector, diskguard.CheckWait)
			r = r.role.Load()
		}
		if r.stopReason() == "" {
			continue
		}
		if issues := r.blockers(); len(issues) > 0 {
			lines = append(lines, message.Format("cannot open inbox %s: %s; %s",
				message.InboxDir(c.Spool), issues[0].ReasonText().Within(c.Spool), issues[0].RemedyText()))
		}
	}
	return lines
}

// awaitRole returns the collector of the inbox at path, or nil if it is not listening by the deadline.
func (in *Inboxes) awaitRole(path string, deadline time.Time) *role {
	for {
		in.mu.Lock()
		roles, added := in.roles, in.added
		in.mu.Unlock()
		if i := slices.IndexFunc(roles, func(r *role) bool { return r.cfg.Spool == path }); i >= 0 {
			return roles[i]
		}
		if !diskguard.ClosedBy(added, deadline) {
			return nil
		}
	}
}

// notListeningReason returns why the collector of the inbox at path is not listening.
func (in *Inboxes) notListeningReason(path string) message.Text {
	for _, r := range in.cfg.Network.Registrations() {
		if r.Spool == path && !r.OK() {
			return r.ReasonText()
		}
	}
	return message.OfError(diskguard.ErrOpening)
}

// drop closes an inbox and returns the id of its collector, or "" if it was not open. Requests in
// flight get diskguard.ReloadWait to finish.
func (in *Inboxes) drop(ctx context.Context, c config.Collector) (id fsm.CollectorID, err error) {
	ctx, cancel := context.WithTimeout(ctx, diskguard.ReloadWait)
	defer cancel()
	if err := in.cfg.Network.Drop(ctx, c.Spool); err != nil {
		return "", err
	}
	for _, r := range in.all() {
		if r.cfg.Spool != c.Spool {
			continue
		}
		if err := in.remove(ctx, r.collector); err != nil { // the inbox is closed anyway, and senders retry aborted requests
			in.log.Warn("cannot close the inbox cleanly", "path", c.Spool, "err", err)
		}
		id = r.cfg.ID
		in.log.Info("inbox closed; senders keep the files for its collector queued", "path", c.Spool, "collector", r.cfg.ID)
	}
	return id, nil
}

func (in *Inboxes) logFailure(c config.Collector, wanted string, err error) health.Failure {
	in.log.Error("cannot apply the configuration to an inbox", "path", c.Spool, "wanted", wanted, "err", err)
	return health.Failure{
		Cause:  "inbox " + c.Spool,
		Reason: message.Format("inbox %s cannot be %s: %v", message.InboxDir(c.Spool), wanted, err),
	}
}
