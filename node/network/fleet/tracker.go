package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// TrackerConfig configures a Tracker. All fields are required.
type TrackerConfig struct {
	Place         message.Place // for which the conditions of sites are rendered
	Name, DataDir string        // of the member
	Identity      *datadir.Keeper
	Raft          *consensus.Peer
	Gossip        *membership.Pool
	// NetworkID returns the id of the network, even before Identity has stored it, or "".
	NetworkID func() string
	// Leader returns the leader, if gossip can reach it.
	Leader func() (membership.Member, bool)
	Table  func() (fsm.Table, <-chan struct{})
	// Absent returns the last heartbeat of each absent collector.
	Absent func() map[fsm.CollectorID]time.Time
	Names  *naming.Book
	// Share sends records to the member whose admin API is at addr.
	Share func(ctx context.Context, addr string, records []httpapi.SiteRecord) error
	// ShareAddresses is like Share, for the records in Addresses.
	ShareAddresses func(ctx context.Context, addr string, records []httpapi.AddressRecord) error
	Addresses      *Addresses
	Keys           func() []string // returns the ids of the member's network keys
	OnAnnounce     func()          // called when the result of [Tracker.Announced] has changed
	Logger         *slog.Logger
}

// Tracker connects the [Book] of a member to its table, raft and gossip. Safe for concurrent use.
type Tracker struct {
	cfg       TrackerConfig
	book      *Book
	orphans   *Orphans // set by NewOrphans
	announced atomic.Pointer[[]httpapi.MemberAddresses]
}

// NewTracker returns a Tracker with the saved sites. Call [Tracker.Loop] to save and share them.
func NewTracker(cfg TrackerConfig) *Tracker {
	t := &Tracker{cfg: cfg, book: NewBook(cfg.Name, cfg.Logger)}
	if err := t.book.Load(t.file(), cfg.Identity.Get().NetworkID); err != nil {
		cfg.Logger.Warn("cannot read the saved list of sites; waiting for the sites and the other members", "path", t.file(), "err", err)
	}
	t.book.awaitSites()
	return t
}

func (t *Tracker) file() string { return filepath.Join(t.cfg.DataDir, datadir.SitesFile) }

// RecordContact records a site's poll, and reports whether the site must send its report. It ignores a caller
// that uses the id of a node with a key pair without that node's certificate.
func (t *Tracker) RecordContact(c httpapi.SiteContact) (wantsReport bool) {
	if c.Serial == "" && !c.Proven {
		t.book.RecordClock(c)
		return false
	}
	return (c.Proven || !keyring.IsClient(c.NodeID)) && t.book.RecordContact(c)
}

// UpdateBeats adds the heartbeats that have bypassed raft to beats; see [Book.UpdateBeats].
func (t *Tracker) UpdateBeats(beats map[fsm.CollectorID]fsm.Beat) { t.book.UpdateBeats(beats) }

// List returns the sites, sorted by name, without blocking.
func (t *Tracker) List() []httpapi.Site {
	table, _ := t.cfg.Table()
	receivers := t.unrecordedReceivers(table)
	t.book.addUncertified(receivers)
	if len(receivers) == 0 && t.book.IsEmpty() {
		return nil
	}
	around := t.surroundings()
	around.Table = table
	around.Receivers = receivers
	around.lost = t.lostRights()
	around.lostTokens = t.orphans.lostTokens()
	return t.withCollectorNames(t.book.List(around), table)
}

// surroundings describes the network, without its Receivers.
func (t *Tracker) surroundings() Surroundings {
	around := Surroundings{Announced: t.Announced(), Keys: t.cfg.Keys(), Running: map[string]bool{}, Stopped: map[string]time.Time{}}
	around.Table, _ = t.cfg.Table()
	for _, one := range t.cfg.Gossip.Members() {
		around.Members = append(around.Members, one.Name, one.NodeID)
		if one.Reachable() {
			around.Running[one.Name] = true
		} else {
			around.Stopped[one.Name] = one.Since
		}
	}
	for _, one := range t.cfg.Raft.FSM().View().Nodes { // gossip may not know a stopped member
		around.Members = append(around.Members, one.Name, one.ID)
	}
	around.Tokens = t.cfg.Raft.FSM().View().Tokens
	return around
}

// recordNames keeps the names of the sites for the time after their removal.
func (t *Tracker) recordNames() { t.cfg.Names.RecordSites(t.List()) }

// unrecordedReceivers returns what the table says about the client nodes with a token that have a
// collector, but no record in the book.
func (t *Tracker) unrecordedReceivers(table fsm.Table) map[string]Receiver {
	receivers := map[string]Receiver{}
	absent := t.cfg.Absent()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			isOfSite := c.External && keyring.IsClient(c.Node) && !c.IsReservation()
			if !isOfSite || t.book.Has(c.Node) {
				continue
			}
			r := Receiver{Token: c.Token}
			r.Contact, r.Silent = absent[c.ID]
			if !r.Silent {
				r.Contact = t.cfg.Raft.FSM().Beat(c.ID).Last
			}
			if r.Contact.IsZero() { // a member outside raft knows only that the collector is present
				r.Contact = time.Now()
			}
			if r.Contact.After(receivers[c.Node].Contact) {
				receivers[c.Node] = r
			}
		}
	}
	return receivers
}

// AbsorbHeartbeat records a registration that only repeats a site's entry in the table. It reports
// whether that is enough, so that the registration needs no raft write.
//
// The leader does this for any registration. Other members do it only for a poll, because their table
// may lack a change that the registration is meant to undo.
func (t *Tracker) AbsorbHeartbeat(ctx context.Context, b fsm.CollectorPut) (httpapi.Registered, bool) {
	role := t.cfg.Raft.Status().Role
	mayAbsorb := role == consensus.RoleLeader || httpapi.IsHeartbeat(ctx)
	if !b.External || b.Node == "" || !mayAbsorb {
		return httpapi.Registered{}, false
	}
	table, _ := t.cfg.Table()
	if role.InRaft() {
		table = t.cfg.Raft.FSM().View().Table
	}
	old, listed := table.Clusters[b.Cluster].Collector(b.ID)
	// A member outside raft has no token ids in its table, so it forwards a heartbeat with a token to the leader.
	sameOwner := old.External && old.Node == b.Node && old.Token == b.Token
	same := listed && sameOwner && old.Address == b.Address && old.Port == b.Port
	if !same || !t.book.RecordBeat(b, t.cfg.Raft.FSM().Beat(b.ID).Last) {
		return httpapi.Registered{}, false
	}
	return httpapi.Registered{ID: string(old.ID), Port: old.Port, Index: table.Index}, true
}

// withCollectorNames names the collectors in the reports of sites, which refer to them by id.
func (t *Tracker) withCollectorNames(sites []httpapi.Site, table fsm.Table) []httpapi.Site {
	names := t.cfg.Names.CollectorsAmong(table, sites)
	view := display.Viewer{
		Place: t.cfg.Place,
		Names: func() httpapi.CollectorNames { return names },
		Table: func() fsm.Table { return table },
	}.View()
	for i := range sites {
		view.Site(&sites[i])
	}
	return sites
}

const (
	// sharePause is the shortest time between two requests that share sites with a raft member.
	sharePause = 250 * time.Millisecond
	// sharePausePerMember lengthens the pause for members outside raft, so that the leader sends them at
	// most 100 requests a second.
	sharePausePerMember = 10 * time.Millisecond
)

// sharePeer is a member to which this member sends its records of sites.
type sharePeer struct {
	http        string
	nodeID      string
	incarnation uint64 // a restarted member needs all records again
	pause       time.Duration
}

// Loop saves the sites, and shares them with the members that sharePeers returns, until ctx ends.
func (t *Tracker) Loop(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		t.book.SaveLoop(ctx, t.file(), func() string { return t.cfg.Identity.Get().NetworkID }, t.recordNames)
	})
	wg.Go(func() { t.cfg.Addresses.saveLoop(ctx) })
	wg.Go(func() { t.announceLoop(ctx) })
	running := map[sharePeer]context.CancelFunc{}
	for {
		raft := t.cfg.Raft.Changed()
		gossip := t.cfg.Gossip.Changed()
		members := t.cfg.Gossip.Members()
		t.setEpoch(len(members))
		wanted := t.sharePeers(members)
		for peer, stop := range running {
			if !wanted[peer] {
				stop()
				delete(running, peer)
			}
		}
		for peer := range wanted {
			if running[peer] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[peer] = stop
				send := func(ctx context.Context, records []httpapi.SiteRecord) error {
					return t.cfg.Share(ctx, peer.http, records)
				}
				wg.Go(func() { t.book.ShareLoop(ctx, peer.pause, send) })
				wg.Go(func() {
					t.cfg.Addresses.copyLoop(ctx, func(records []httpapi.AddressRecord) error { return t.cfg.ShareAddresses(ctx, peer.http, records) })
				})
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-raft:
		case <-gossip:
		}
	}
}

// setEpoch records the current leader in the book.
func (t *Tracker) setEpoch(members int) {
	st := t.cfg.Raft.Status()
	epoch := ""
	slack := sharePause
	if !st.Role.InRaft() {
		leader, _ := t.cfg.Leader()
		epoch = leader.NodeID
		slack = followerSharePause(members)
	} else if st.LeaderID != "" || st.Role == consensus.RoleLeader {
		epoch = fmt.Sprint("term ", st.Term)
	}
	t.book.SetEpoch(epoch, 2*slack) // news passes through the distributor
}

func followerSharePause(members int) time.Duration {
	return sharePause + (time.Duration(members) * sharePausePerMember).Truncate(time.Second)
}

// sharePeers returns the members to share the sites with. One member is the distributor: it sends to all others,
// and they send only to it. The distributor is the leader. If there is no leader, it is the
// raft member with the lowest id.
func (t *Tracker) sharePeers(members []membership.Member) map[sharePeer]bool {
	self := t.cfg.Identity.Get().NodeID
	var able []membership.Member
	distributor := ""
	for _, one := range members {
		if !one.Reachable() {
			continue
		}
		able = append(able, one)
		if consensus.Role(one.Role).InRaft() && (distributor == "" || one.NodeID < distributor) {
			distributor = one.NodeID
		}
	}
	if leader, known := t.cfg.Leader(); known {
		distributor = leader.NodeID
	}
	peers := map[sharePeer]bool{}
	for _, one := range able {
		involvesDistributor := distributor == self || distributor == one.NodeID
		if one.NodeID == self || !involvesDistributor {
			continue
		}
		peer := sharePeer{http: one.HTTP(), nodeID: one.NodeID, incarnation: one.Incarnation, pause: sharePause}
		if !consensus.Role(one.Role).InRaft() {
			peer.pause = followerSharePause(len(members))
		}
		peers[peer] = true
	}
	return peers
}

// maxBatchBytes keeps a request well below the limit for the body of an admin request.
const maxBatchBytes = 256 << 10

// ShareLoop sends all records to another member, and then their changes, until ctx ends. It pauses
// between two requests, so that one request carries the changes of many sites. It repeats what a failed
// request contained. The caller starts a new loop when that member restarts.
func (b *Book) ShareLoop(ctx context.Context, pause time.Duration, send func(context.Context, []httpapi.SiteRecord) error) {
	var sent uint64
	var backoff retry.Backoff
	for ctx.Err() == nil {
		records, serial, changed := b.since(sent)
		if err := sendInBatches(ctx, records, send); err != nil {
			b.log.Debug("cannot share the sites with another member", "err", err)
			await.Sleep(ctx, max(pause, backoff.Next(retry.Control)))
			continue
		}
		backoff.Reset()
		if sent = serial; len(records) > 0 {
			await.Sleep(ctx, pause)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

func sendInBatches(ctx context.Context, records []httpapi.SiteRecord, send func(context.Context, []httpapi.SiteRecord) error) error {
	first, size := 0, 0
	for i, r := range records {
		encoded, err := json.Marshal(r)
		if err != nil {
			return err
		}
		if size += len(encoded); size < maxBatchBytes && i < len(records)-1 {
			continue
		}
		if err := send(ctx, records[first:i+1]); err != nil {
			return err
		}
		first = i + 1
		size = 0
	}
	return nil
}
