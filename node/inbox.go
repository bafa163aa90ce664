package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// inboxes are those of a node's collectors. Safe for concurrent use.
type inboxes struct {
	log     *slog.Logger
	nodeID  string
	network *network.Network
	fail    func(error) // told when the node can't go on
	guard   *keyring.Guard
	allow   httpapi.Authorize
	history *history.Log
	ledgers *datadir.Index[fsm.CollectorID] // whose inbox has which ledger, by its id
	senders senders

	mu    sync.Mutex
	roles []*collectorRole // guarded by mu; replaced, never changed
}

func newInboxes(dataDir, nodeID string, n *network.Network, log *slog.Logger, fail func(error), guard *keyring.Guard, allow httpapi.Authorize, past *history.Log) (*inboxes, error) {
	ledgers, err := datadir.OpenIndex[fsm.CollectorID](filepath.Join(dataDir, datadir.LedgersFile), "ledgers")
	if err != nil {
		return nil, fmt.Errorf("%w; remove it if no inbox was moved since the node ran last", err)
	}
	return &inboxes{log: log, nodeID: nodeID, network: n, fail: fail, guard: guard, allow: allow, history: past, ledgers: ledgers}, nil
}

// all are those that are open.
func (in *inboxes) all() []*collectorRole {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.roles
}

// collectorRole receives files for one cluster: an inbox and the endpoint in
// front of it.
type collectorRole struct {
	cfg      config.Collector
	inbox    atomic.Pointer[inbox.Inbox]
	server   *server
	listener *httpapi.Listener

	following sync.Mutex // held while the inbox may become another one
	closed    bool       // guarded by following
	each      eachLook
}

// open opens the inbox of a collector, which recovers what a crash left, and then
// listens: nothing is accepted before recovery is through. former is another id that
// it may be known by, or "".
func (in *inboxes) open(ctx context.Context, c config.Collector, former fsm.CollectorID) (_ *collectorRole, err error) {
	log := in.log.With("component", "collector", "collector", c.ID, "cluster", c.Cluster)
	box, err := inbox.Open(ctx, inbox.Config{
		Dir: c.Spool, OnConflict: inbox.Conflict(c.OnConflict), Subdirectories: c.Subdirectories,
		FileMode: c.FileMode, Group: c.FileGroup, MaxFileBytes: c.MaxFileBytes, ReserveBytes: c.ReserveBytes, Logger: log,
		Published: noteReceived(in.history, string(c.ID), httpapi.QueueName(string(c.Cluster), string(c.ID))),
	})
	if err != nil {
		return nil, fmt.Errorf("collector %s: %w", c.ID, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("collector %s: %w", c.ID, err), box.Close())
		}
	}()
	if err := in.checkLedger(c, box); err != nil {
		return nil, err
	}
	ln, err := httpapi.Listen(ctx, net.JoinHostPort(c.Address, strconv.Itoa(c.Port)), httpapi.DefaultLimits())
	if err != nil {
		return nil, err
	}
	r := &collectorRole{cfg: c, listener: ln, each: eachLook{watch: each.Watch{Inbox: c.Spool}}}
	r.each.look()
	r.inbox.Store(box)
	r.server = newServer(transfer.NewCollector(transfer.CollectorConfig{
		ID: string(c.ID), Former: string(former), Cluster: string(c.Cluster), NodeID: in.nodeID, Network: in.network.ID, MaxOpenFiles: disk.MaxOpenFiles(),
		Inbox: func() transfer.Inbox { return r.inbox.Load() }, Subdirectories: c.Subdirectories, Authorize: in.senders.noting(in.allow), Logger: log,
	}), log)
	r.server.start(transfer.Listener{Listener: in.guard.ListenAll(ln)}, func(err error) {
		in.fail(fmt.Errorf("collector %s stopped listening: %w", c.ID, err))
	})
	in.mu.Lock()
	defer in.mu.Unlock()
	in.roles = append(slices.Clone(in.roles), r)
	log.Info("collecting", "address", ln.Addr().String(), "inbox", c.Spool)
	return r, nil
}

// remove closes a collector that is to be opened at another port, or under another id.
func (in *inboxes) remove(ctx context.Context, r *collectorRole) error {
	in.mu.Lock()
	in.roles = slices.DeleteFunc(slices.Clone(in.roles), func(one *collectorRole) bool { return one == r })
	in.mu.Unlock()
	return r.Close(ctx)
}

// checkLedger refuses the inbox of another collector of this node. Two collectors of a cluster get the
// same files under the same ids: one that has the ledger of the other takes for delivered what
// it never got. A collector that had none before may be one that is called otherwise now.
func (in *inboxes) checkLedger(c config.Collector, box *inbox.Inbox) error {
	id, err := box.LedgerID()
	if err != nil {
		return err
	}
	owners := in.ledgers.All()
	owner, had := owners[id.String()], slices.Contains(slices.Collect(maps.Values(owners)), c.ID)
	if owner == "" || owner == c.ID || !had {
		return nil
	}
	return fmt.Errorf("%s was the inbox of collector %s: put back the directory, or the id, that was there, or remove %[1]s/.relay/ledger* "+
		"to start a new ledger: files that were delivered before may then be published again", c.Spool, owner)
}

// noteLedgers has the next start know whose ledger is whose.
func (in *inboxes) noteLedgers() {
	owners := map[string]fsm.CollectorID{}
	for _, r := range in.all() {
		if id, err := r.ledgerID(); err == nil {
			owners[id.String()] = r.cfg.ID
		}
	}
	if err := in.ledgers.Put(owners); err != nil {
		in.log.Debug("the ledgers of the inboxes can't be noted", "err", err)
	}
}

// ledgerID names the ledger of an inbox, while it is open: a reload may close it at any time.
func (r *collectorRole) ledgerID() (spool.SpoolID, error) {
	r.following.Lock()
	defer r.following.Unlock()
	if r.closed {
		return spool.SpoolID{}, spool.ErrClosed
	}
	return r.inbox.Load().LedgerID()
}

// follow goes on with the directories that are at the paths of the inboxes now.
func (in *inboxes) follow(ctx context.Context) {
	for _, r := range in.all() {
		r.follow(ctx)
	}
	in.noteLedgers()
}

// Close stops listening, lets the requests under way end until ctx ends, cuts
// the others, and closes the inbox. What was not acknowledged will come again.
func (r *collectorRole) Close(ctx context.Context) error {
	err := r.server.close(ctx)
	r.following.Lock()
	defer r.following.Unlock()
	r.closed = true
	return errors.Join(err, r.inbox.Load().Close())
}

// follow goes on with the directory that is at the path of the inbox now.
func (r *collectorRole) follow(ctx context.Context) {
	r.following.Lock()
	defer r.following.Unlock()
	if r.closed {
		return
	}
	// An error is in the Stats of the inbox, and the next call tries again.
	if in, _ := r.inbox.Load().Follow(ctx); in != nil {
		r.inbox.Store(in)
	}
	r.each.look()
}

// report is what GET /v1/spools says of an inbox.
func (r *collectorRole) report() httpapi.Spool {
	st := r.inbox.Load().Stats()
	out := httpapi.Spool{
		Name: string(r.cfg.ID), Kind: httpapi.KindInbox, Path: r.cfg.Spool,
		Queued: st.Partials, InFlight: st.UnderWay, Dead: st.Dead, State: st.Reason, Targets: []httpapi.Target{},
		Inbox: &httpapi.InboxCounts{
			Collector: string(r.cfg.ID), Cluster: string(r.cfg.Cluster), Address: r.listener.Addr().String(),
			Published: uint64(st.Published), Renamed: uint64(st.Renamed), Duplicates: uint64(st.Duplicates),
			SyncFailures: uint64(st.SyncFailures), RefusedConns: r.listener.Refused(),
		},
		Each: r.each.seen.Load(),
	}
	out.Inbox.LastFile = known(st.Last)
	if st.Unread.Files >= 0 {
		out.Inbox.Unread = &httpapi.Unread{Files: st.Unread.Files, Oldest: known(st.Oldest)}
	}
	if st.SizeBytes > 0 {
		out.Disk = &httpapi.Disk{FreeBytes: st.FreeBytes, SizeBytes: st.SizeBytes, ReserveBytes: st.ReserveBytes}
	}
	return out
}

// known is a time as the API has it: nil for none.
func known(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// troubles judges an inbox. What it has set aside is for whoever wants to know: it was never
// acknowledged, and comes again.
func (r *collectorRole) troubles(s httpapi.Spool) (ts []trouble) {
	st := r.inbox.Load().Stats()
	if now := time.Now(); st.Behind(now) {
		ts = append(ts, readerTrouble(s, st.Unread, now))
	}
	add := func(cause, reason, remedy string) {
		ts = append(ts, trouble{kind: string(httpapi.KindInbox), name: s.Name, cause: s.Name + ": " + cause,
			status: httpapi.StatusStuck, reason: reason, remedy: remedy})
	}
	if s.State != "" {
		add("state", s.State, fmt.Sprintf("see that %s is there, that its disk works, and that the node's user may write there", s.Path))
	}
	if st.Full != "" {
		add("full", st.Full, fmt.Sprintf("make room on the disk of %s, or lower `reserve` of this inbox and reload", s.Path))
	}
	if st.Barred != "" {
		add("barred", st.Barred, fmt.Sprintf("let the node's user write to %s; if its disk is read-only, see to that", s.Path))
	}
	return ts
}

// readerTrouble is that of an inbox that is not read any more. It can't be known whether its reader
// comes back, so it waits.
func readerTrouble(s httpapi.Spool, u inbox.Unread, now time.Time) trouble {
	since := u.Oldest.UTC().Format("2006-01-02 15:04 UTC")
	reason := fmt.Sprintf("%d files wait for their reader, the oldest since %s", u.Files, since)
	if u.Files == 1 {
		reason = "a file has waited for its reader since " + since
	}
	return trouble{
		kind: string(httpapi.KindInbox), name: s.Name, cause: s.Name + ": reader", status: httpapi.StatusWaiting, reason: reason,
		remedy: "if it lasts, see to the program that takes files from " + s.Path,
		since:  u.Oldest, files: u.Files, oldest: now.Sub(u.Oldest),
	}
}

// namedFirst puts the collectors first that the configuration gives an id: no other goes on under one of those, which
// it may have had before.
func namedFirst(all []config.Collector) []config.Collector {
	named := slices.DeleteFunc(slices.Clone(all), func(c config.Collector) bool { return c.ID == "" })
	return append(named, slices.DeleteFunc(slices.Clone(all), func(c config.Collector) bool { return c.ID != "" })...)
}
