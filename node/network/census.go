package network

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/network/generation"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// This file finds the absent members.
//
// A return of less than 10 s does not end an absence (see membership.Outage). A member behind a firewall still opens
// connections, and gossip reports it alive for a second after each. A member that crashes at every start looks alike.
// Its incarnation shows the difference, and selects the remedy. Once such an absence is a problem, it ends only after
// 10 s of contact.

const (
	// censusInterval is how often absenceWatch.loop takes a census while gossip reports no change.
	censusInterval = 5 * time.Second
	// survivorTimeout limits the request for a survivor's table index.
	survivorTimeout = 3 * time.Second
)

// absenceWatch takes a member's census, and remembers what a census cannot read from gossip and raft. Gossip forgets a
// member after three days, and does not know a member that was already absent when this node started. Safe for concurrent use.
type absenceWatch struct {
	dataDir    string
	policy     voters.Policy
	id         *datadir.Keeper
	peer       *consensus.Peer
	pool       *membership.Pool
	leaderName func() string
	tables     *tableStore
	names      *naming.Book
	generation *generation.State
	watcher    *generation.Watcher
	clients    *clientPool
	log        *slog.Logger

	// Only loop uses these fields.
	file    *datadir.Index[absenceRecord] // nil if it cannot be opened
	loaded  time.Time
	failing bool // the last save has failed

	mu       sync.Mutex
	noticed  map[string]time.Time // by node id: since when this process has missed the member
	earlier  map[string]time.Time // by node id: since when an earlier process had missed the member
	silenced map[string]time.Time // by node id; see silentVoter.since
	deferred time.Time            // see census.deferred
	indexes  map[string]uint64    // see census.indexes; never modified
}

// absenceRecord is an entry of datadir.AbsentFile.
type absenceRecord struct {
	SinceMS int64 `json:"since_ms"`
}

// loop keeps the watch current and saved, whether or not anything reads the status.
func (w *absenceWatch) loop(ctx context.Context) {
	w.load()
	for {
		changed := w.pool.Changed()
		c := w.census()
		w.save(c)
		w.setIndexes(w.askSurvivors(ctx, c))
		if !await.SleepOrWake(ctx, censusInterval, changed) {
			return
		}
	}
}

// census finds the absent members, and the state of each.
func (w *absenceWatch) census() census {
	c := census{now: time.Now(), self: w.id.Get().NodeID, dataDir: w.dataDir, deadAfter: w.policy.DeadAfter}
	gossip := map[string]membership.Member{}
	running := map[string]membership.Member{}
	for _, g := range w.pool.Members() {
		gossip[g.NodeID] = g
		if c.isPresent(g) {
			running[strings.ToLower(g.Name)] = g
		}
	}
	table, _ := w.tables.get()
	inboxes := inboxesByMember(table)
	inRaft := w.peer.Status().Role.InRaft()
	state := voters.State{Collecting: map[string]bool{}}
	for id := range inboxes {
		state.Collecting[id] = true
	}
	if inRaft {
		state.Servers = w.peer.Servers()
		state.Nodes = w.peer.FSM().View().Nodes
	} else if w.leaderName() == "" {
		state.Servers = gossipServers(gossip, c.self)
	}
	for id, s := range seatsOf(state) {
		g := gossip[id]
		if s.isVoter {
			c.voters++
		}
		if c.isPresent(g) {
			if s.isServer {
				c.survivors = append(c.survivors, survivor{id: id, name: g.Name, http: g.HTTP(), isVoter: s.isVoter, hasBadDisk: diskNote(g) != ""})
			}
			continue
		}
		a := absence{
			id:      id,
			name:    cmp.Or(g.Name, s.name),
			since:   g.Outage.Since,
			isVoter: s.isVoter,
			inboxes: inboxes[id],
			kept:    w.policy.KeepReason(id, state),
		}
		a.hasRelapsed = g.Outage.Relapses > 0
		if c.isFlapping(g) {
			a.flapping = &flapping{raft: g.Raft(), gossip: g.Address, crashes: g.Outage.Crashes > g.Outage.Relapses/2}
		}
		if a.name == "" { // a node that has restarted without a leader has not replayed the catalogue
			a.name = w.names.RecordedNodes()[id]
		}
		if a.name == "" { // a node outside raft may never have seen the member
			a.name = "at " + hostOf(s, a.inboxes, table)
			a.isUnnamed = true
		}
		// A new generation starts without the other raft servers, and adds each of them when it appears.
		hasRoom := inRaft && len(state.Servers) < w.policy.MaxVoters
		if isUnseen := g.NodeID == "" && !s.isServer; isUnseen && hasRoom && w.generation.Current() > 0 {
			a.state = stateOlder
		}
		if successor, found := running[strings.ToLower(a.name)]; found {
			a.state = stateReplaced
			a.replacedAt = successor.Since
		}
		c.absent = append(c.absent, a)
	}
	c.addOlder(w.watcher.Older(), running)
	c.defers = !inRaft && len(c.survivors) > 0
	c.sort()
	if w.leaderName() != "" {
		c.silent = findSilentVoters(c.survivors, gossip)
	}
	w.complete(&c)
	return c
}

// isFlapping reports whether a member keeps returning for a moment. A member that has not returned for absenceGrace
// has stopped.
func (c census) isFlapping(g membership.Member) bool {
	return g.IsFlapping(c.now) && c.now.Sub(g.Since) < absenceGrace
}

// isPresent reports whether gossip reaches a member. A short return does not interrupt an absence that has lasted, so
// that the warning stays.
func (c census) isPresent(g membership.Member) bool {
	staysAbsent := c.isFlapping(g) && c.now.Sub(g.Outage.Since) >= absenceGrace
	return g.Reachable() && !staysAbsent
}

// complete adds the watch's knowledge to a census, whose absences have the time from gossip, or none.
func (w *absenceWatch) complete(c *census) {
	w.mu.Lock()
	defer w.mu.Unlock()
	noticed := make(map[string]time.Time, len(c.absent))
	for i := range c.absent {
		a := &c.absent[i]
		if !a.since.IsZero() { // gossip has seen the member since this node started
			delete(w.earlier, a.id)
		}
		noticed[a.id] = cmp.Or(a.since, w.noticed[a.id], c.now)
		a.since = cmp.Or(w.earlier[a.id], noticed[a.id])
		a.hasLasted = a.isRunning || c.now.Sub(noticed[a.id]) >= absenceGrace
	}
	silenced := make(map[string]time.Time, len(c.silent))
	for i := range c.silent {
		v := &c.silent[i]
		v.since = cmp.Or(w.silenced[v.id], c.now)
		v.hasLasted = c.now.Sub(v.since) >= absenceGrace
		silenced[v.id] = v.since
	}
	w.silenced = silenced
	if c.defers {
		c.deferred = cmp.Or(w.deferred, c.now)
	}
	w.noticed = noticed
	w.deferred = c.deferred
	c.indexes = w.indexes
}

// askSurvivors returns the table index of each survivor that has responded, if this node must choose among several
// survivors. Without a leader the indexes do not change, so each survivor is asked once, and all choose alike.
func (w *absenceWatch) askSurvivors(ctx context.Context, c census) map[string]uint64 {
	if !c.needsRecovery() || len(c.survivors) < 2 {
		return nil
	}
	indexes := map[string]uint64{}
	for _, s := range c.survivors {
		if index, known := c.indexes[s.id]; known {
			indexes[s.id] = index
		} else if index, ok := w.tableIndexOf(ctx, s); ok {
			indexes[s.id] = index
		}
	}
	return indexes
}

// tableIndexOf reports false if the survivor does not respond. The remedy then says so.
func (w *absenceWatch) tableIndexOf(ctx context.Context, s survivor) (uint64, bool) {
	if s.id == w.id.Get().NodeID {
		return w.tables.index(), true
	}
	client, err := w.clients.get(s.http)
	if err != nil {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	status, err := client.Status(ctx)
	return status.Index, err == nil && status.NodeID == s.id
}

func (w *absenceWatch) setIndexes(indexes map[string]uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.indexes = indexes
}

// load reads the absences that an earlier process has saved. It discards an unreadable file, which only delays an alarm.
func (w *absenceWatch) load() {
	path := filepath.Join(w.dataDir, datadir.AbsentFile)
	file, err := datadir.OpenIndex[absenceRecord](path, "members")
	if err != nil {
		w.log.Warn("cannot read since when members have been absent; counting from now", "err", err)
		_ = safepath.Remove(path) // if that fails, so does the next line
		if file, err = datadir.OpenIndex[absenceRecord](path, "members"); err != nil {
			return
		}
	}
	w.file = file
	w.loaded = time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.earlier = map[string]time.Time{}
	for id, record := range file.All() {
		if since := time.UnixMilli(record.SinceMS); since.Before(w.loaded) {
			w.earlier[id] = since
		}
	}
}

// save stores the absences that have lasted. It writes only after a change. A node that has just started may not have
// its catalogue yet, and keeps the earlier records.
func (w *absenceWatch) save(c census) {
	if w.file == nil || c.now.Sub(w.loaded) < absenceGrace {
		return
	}
	records := map[string]absenceRecord{}
	for _, a := range c.absent {
		if _, isSaved := w.file.All()[a.id]; a.hasLasted || isSaved {
			records[a.id] = absenceRecord{a.since.UnixMilli()}
		}
	}
	err := w.file.Replace(records)
	if err != nil && !w.failing {
		w.log.Warn("cannot save since when members have been absent; retrying", "err", err)
	}
	w.failing = err != nil
}

// addOlder gives the running members of older generations their state. The catalogue lacks the members that joined after a
// backup. running has the reachable members by their names in lower case.
func (c *census) addOlder(found []generation.Older, running map[string]membership.Member) {
	for _, o := range found {
		successor, isTaken := running[strings.ToLower(o.Name)]
		hasRejoined := isTaken && successor.NodeID == o.NodeID && o.NodeID != c.self
		if hasRejoined {
			continue
		}
		i := slices.IndexFunc(c.absent, func(a absence) bool { return a.id == o.NodeID })
		if i < 0 {
			i = len(c.absent)
			c.absent = append(c.absent, absence{id: o.NodeID, name: o.Name})
		}
		a := &c.absent[i]
		a.state = stateOlder
		a.older = olderWaiting
		a.isRunning = true
		if isTaken {
			a.older = olderReplaced
		}
	}
}

// sort sorts the absent members and the survivors by name, and marks the names that several members have.
func (c *census) sort() {
	slices.SortFunc(c.absent, func(x, y absence) int { return cmp.Or(httpapi.CompareNames(x.name, y.name), cmp.Compare(x.id, y.id)) })
	slices.SortFunc(c.survivors, func(x, y survivor) int { return cmp.Or(httpapi.CompareNames(x.name, y.name), cmp.Compare(x.id, y.id)) })
	counts := map[string]int{}
	for _, a := range c.absent {
		counts[strings.ToLower(a.name)]++
	}
	for i, a := range c.absent {
		c.absent[i].sharesName = a.state == stateReplaced || a.older == olderReplaced || counts[strings.ToLower(a.name)] > 1
	}
}

// seat is a member's place in the network, whether or not the member runs.
type seat struct {
	name              string // from the catalogue; may be empty
	raft              string // host:port; may be empty
	isServer, isVoter bool
}

// hostOf returns the host of a member, from its raft address or its first inbox.
func hostOf(s seat, inboxes []fsm.CollectorID, table fsm.Table) string {
	host, _, _ := net.SplitHostPort(s.raft)
	if host == "" && len(inboxes) > 0 {
		inbox, _ := table.Collector(inboxes[0])
		host = inbox.Address
	}
	return cmp.Or(host, "an unknown address")
}

// seatsOf returns the members of the network by node id. Gossip alone does not make a node a member, because it also
// lists nodes that were rejected or removed. A node outside raft has no catalogue, so it misses members without inboxes.
func seatsOf(state voters.State) map[string]seat {
	seats := map[string]seat{}
	for id := range state.Collecting {
		seats[id] = seat{}
	}
	for _, n := range state.Nodes {
		seats[n.ID] = seat{name: n.Name}
	}
	for _, s := range state.Servers {
		seats[s.ID] = seat{name: seats[s.ID].name, raft: s.Address, isServer: true, isVoter: s.Voter}
	}
	return seats
}

// gossipServers returns the other nodes whose last gossiped role is in raft.
func gossipServers(gossip map[string]membership.Member, self string) (servers []voters.Server) {
	for id, g := range gossip {
		if role := consensus.Role(g.Role); role.InRaft() && id != self && g.Intent != membership.IntentLeave {
			servers = append(servers, voters.Server{ID: id, Voter: role != consensus.RoleNonvoter})
		}
	}
	return servers
}

// inboxesByMember returns the sorted ids of the members' collectors, by node id.
func inboxesByMember(table fsm.Table) map[string][]fsm.CollectorID {
	inboxes := map[string][]fsm.CollectorID{}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if !c.External && c.Node != "" {
				inboxes[c.Node] = append(inboxes[c.Node], c.ID)
			}
		}
	}
	for ids := range maps.Values(inboxes) {
		slices.Sort(ids)
	}
	return inboxes
}
