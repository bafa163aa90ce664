package naming

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// Config configures a Book. All fields are required.
type Config struct {
	Name, DataDir string // of this node
	Kind          config.NetworkKind
	Identity      *datadir.Keeper
	// Table returns the table, and a channel that is closed when it changes.
	Table  func() (fsm.Table, <-chan struct{})
	Logger *slog.Logger
}

// Roster lists the present nodes, which only a member knows. A node without a name is listed under its id.
type Roster struct {
	Members func() map[string]string // names by node id; the caller owns the map
	Sites   func() []httpapi.Site
}

// Book has the names of the present and former nodes and collectors. In a static network it records nothing.
//
// Maps of names are by node id, and the caller owns them. Safe for concurrent use; only Loop and Flush wait for the disk.
type Book struct {
	cfg    Config
	roster atomic.Pointer[Roster] // nil unless the node is a running member
	nodes  *nodeNames
	listed listedCollectors
	former formerCollectors
	expiry workerExpiry
}

// Open reads the names that earlier runs have saved.
func Open(cfg Config) (_ *Book, err error) {
	b := &Book{cfg: cfg, expiry: workerExpiry{changed: make(chan struct{}, 1)}}
	if cfg.Kind == config.KindStatic {
		return b, nil
	}
	dir := cfg.DataDir
	backlog := cfg.Identity.Backlog()
	b.nodes, err = openNodeNames(dir, backlog, cfg.Logger)
	if err != nil {
		return nil, err
	}
	b.former, err = openFormerCollectors(dir, backlog, cfg.Logger)
	if err != nil {
		return nil, err
	}
	b.listed, err = openListedCollectors(dir, backlog, cfg.Logger)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Attach sets the roster when the node's member has opened.
func (b *Book) Attach(r Roster) { b.roster.Store(&r) }

// Loop saves new names, and records the collectors that join or leave the table, until ctx ends. previous is the saved
// table, so that Loop also notices the collectors that have left while this node was down. Do not call it in a static
// network.
func (b *Book) Loop(ctx context.Context, previous fsm.Table) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { b.nodes.saveLoop(ctx.Done(), b.cfg.Logger) })
	for isLast := false; !isLast; {
		isLast = ctx.Err() != nil // the last table is saved too
		table, changed := b.cfg.Table()
		if err := b.former.update(previous, table, b.AllNodes); err != nil {
			b.cfg.Logger.Warn("cannot save the names of removed collectors; messages may show their ids", "err", err)
		}
		if err := b.listed.update(table, time.Now()); err != nil {
			b.cfg.Logger.Warn("cannot save the list of collectors; messages may show their ids", "err", err)
		}
		now := time.Now()
		b.nodes.recordListedWorkers(previous, now)
		if err := b.forgetExpiredWorkers(now); err != nil {
			b.cfg.Logger.Warn("cannot remove the saved names of departed workers", "err", err)
		}
		previous = table
		select {
		case <-ctx.Done():
		case <-changed:
		case <-b.expiry.changed:
		}
	}
}

// Flush saves the names that Loop has not saved, and logs a failure. Call it after Loop has returned.
func (b *Book) Flush() { b.nodes.flush(b.cfg.Logger) }

// Record keeps the names of nodes for the time after their removal.
func (b *Book) Record(names map[string]string) { b.nodes.add(names) }

// RecordSites is like Record for a list of sites. A revoked device that has lost its name to a successor keeps the
// name under which it has worked.
func (b *Book) RecordSites(sites []httpapi.Site) {
	names := map[string]string{}
	for _, s := range sites {
		if !s.Revoked || !strings.Contains(s.Name, "~") {
			names[s.NodeID] = s.Name
		}
	}
	b.Record(names)
}

// RecordSender records on a client node the name that a member has stated in an upload. A member has its roster instead.
func (b *Book) RecordSender(id, name string) {
	if b.cfg.Kind == config.KindClient {
		b.Record(map[string]string{id: name})
	}
}

// RecordedNodes returns the last recorded name of each node, including the nodes that have left.
func (b *Book) RecordedNodes() map[string]string { return b.nodes.all() }

// PresentNodes returns the names of the nodes in the network, including this node. A client node knows the nodes that
// it may send to and the members that have sent it files, but not whether they have left.
func (b *Book) PresentNodes() map[string]string { return b.present(b.sites()) }

// AllNodes is like PresentNodes, but includes the nodes that have left the network.
func (b *Book) AllNodes() map[string]string {
	names := b.nodes.all()
	for id, name := range b.PresentNodes() {
		names[id] = bestName(id, name, names[id])
	}
	return names
}

// NodesForSites returns the names that a member sends to sites with the table: those of the members, and of the invited
// sites that have collectors. Unlike PresentNodes, it is cheap enough for each change of the table. It returns nil on
// other nodes.
func (b *Book) NodesForSites() map[string]string {
	r := b.roster.Load()
	if r == nil {
		return nil
	}
	names := r.Members()
	maps.DeleteFunc(names, func(id, name string) bool { return id == name })
	table, _ := b.cfg.Table()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if grant, found := table.Grant(c.Token); found {
				names[c.Node] = cmp.Or(names[c.Node], grant.NameOf(c.Node))
			}
		}
	}
	return names
}

// Collectors returns the names of the collectors in the table, and of those that have left it. queued has the node names
// that the queues of former collectors know, by queue name. They take precedence, because a queue has the current name of
// a node that is still listed.
func (b *Book) Collectors(queued map[string]string) httpapi.CollectorNames {
	table, _ := b.cfg.Table()
	return b.collectors(table, b.sites(), queued)
}

// CollectorsAmong is like Collectors for the code that lists the sites. It does not call Roster.Sites.
func (b *Book) CollectorsAmong(table fsm.Table, sites []httpapi.Site) httpapi.CollectorNames {
	return b.collectors(table, sites, nil)
}

// RecordedCollector returns the recorded name of a listed or former collector, or "". It reads neither the table nor the
// roster, so a caller may hold any lock.
func (b *Book) RecordedCollector(id string) string {
	if b.listed.Index == nil {
		return ""
	}
	listed := b.listed.Get(id)
	former := b.former.Get(id)
	return cmp.Or(httpapi.CollectorName(listed.Cluster, b.nodes.get(listed.Node)), httpapi.CollectorName(former.Cluster, former.NodeName))
}

// Former returns the record of a collector that has left the table. A site has only the records of reservations.
// Otherwise the result is the zero value.
func (b *Book) Former(id fsm.CollectorID) FormerCollector {
	former := b.FormerCollectors()[string(id)]
	if b.roster.Load() == nil && !former.IsReservation {
		return FormerCollector{}
	}
	return former
}

// FormerCollectors returns the records of all collectors that have left the table, by id. The caller must not modify them.
func (b *Book) FormerCollectors() map[string]FormerCollector {
	if b.former.Index == nil {
		return nil
	}
	return b.former.All()
}

// Removals returns when collectors have last left a cluster, by the name of their node.
func (b *Book) Removals(cluster string) map[string]time.Time {
	if b.former.Index == nil {
		return nil
	}
	left := map[string]time.Time{}
	for _, c := range b.former.All() {
		if at := time.UnixMilli(c.LeftMS); c.Cluster == cluster && at.After(left[c.NodeName]) {
			left[c.NodeName] = at
		}
	}
	return left
}

// ActiveSince reports whether a collector has been active in this node's table since before the given time. It
// returns false in a static network.
func (b *Book) ActiveSince(id fsm.CollectorID, since time.Time) bool {
	return b.listed.activeSince(id, since)
}

func (b *Book) sites() []httpapi.Site {
	if r := b.roster.Load(); r != nil {
		return r.Sites()
	}
	return nil
}

// present adds the members last, so that a site cannot rename a member by using its id.
func (b *Book) present(sites []httpapi.Site) map[string]string {
	names := make(map[string]string, len(sites))
	if b.cfg.Kind == config.KindClient {
		names = b.nodes.all()
	}
	names[b.cfg.Identity.Get().NodeID] = b.cfg.Name
	for _, s := range sites {
		names[s.NodeID] = s.Name
	}
	if r := b.roster.Load(); r != nil {
		b.addInvited(names)
		maps.Copy(names, r.Members())
	}
	return names
}

// addInvited names the nodes of reservations after their sites.
func (b *Book) addInvited(names map[string]string) {
	table, _ := b.cfg.Table()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if grant, found := table.Grant(fsm.InvitationOf(c.Node)); found {
				names[c.Node] = grant.Site
			}
		}
	}
}

func (b *Book) collectors(table fsm.Table, sites []httpapi.Site, queued map[string]string) httpapi.CollectorNames {
	nodes := b.present(sites)
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			nodes[c.Node] = bestName(c.Node, nodes[c.Node], b.nodes.get(c.Node))
		}
	}
	former := b.former.byQueue()
	maps.Copy(former, queued)
	return httpapi.NewCollectorNames(table, nodes).WithFormer(former).WithSystemsOf(sites)
}

// bestName prefers a node's present name to its recorded name, unless the node is listed only under its id.
func bestName(id, present, recorded string) string {
	if present == id {
		return cmp.Or(recorded, id)
	}
	return cmp.Or(present, recorded)
}

// openNames opens an index of names. It discards an unreadable file with a warning, because only messages depend on it.
func openNames[E comparable](path, key string, backlog *datadir.Backlog, log *slog.Logger) (*datadir.Index[E], error) {
	index, err := datadir.OpenDeferredIndex[E](path, key, backlog)
	if err != nil && os.Remove(path) == nil {
		log.Warn("cannot read the saved names; messages may show the ids of collectors", "err", err)
		return datadir.OpenDeferredIndex[E](path, key, backlog)
	}
	return index, err
}
