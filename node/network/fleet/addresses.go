package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Addresses holds the setting site_addresses of all members. A member that has never set it has no record. It also
// holds the servers that the latest invitations for workers name. Safe for concurrent use.
type Addresses struct {
	self, path string
	log        *slog.Logger

	mu      sync.Mutex
	own     []string
	records map[string]httpapi.AddressRecord // by node id, or by invitationPrefix and token id
	changed chan struct{}                    // closed and replaced at each change
}

// addressFile is the content of addresses.json.
type addressFile struct {
	Version int                     `json:"version"`
	Members []httpapi.AddressRecord `json:"members"`
}

const addressFileVersion = 1

const (
	// invitationPrefix marks the record of an invitation.
	invitationPrefix = "invitation:"
	// maxInvitationRecords limits those records. The oldest one is dropped, and its invitation then causes no warning.
	maxInvitationRecords = 256
)

// OpenAddresses returns the records in the file at path. self is the member's node id, and own has its URLs.
func OpenAddresses(path, self string, own []string, log *slog.Logger) *Addresses {
	a := &Addresses{self: self, path: path, log: log, own: own, records: map[string]httpapi.AddressRecord{}, changed: make(chan struct{})}
	saved, err := readAddresses(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the saved site_addresses; waiting for the other members", "path", path, "err", err)
	}
	a.merge(saved)
	return a
}

// readAddresses returns the records in the file at path.
func readAddresses(path string) ([]httpapi.AddressRecord, error) {
	var saved addressFile
	if err := datadir.ReadJSON(path, addressFileVersion, &saved); err != nil {
		return nil, err
	}
	return saved.Members, nil
}

// writeAddresses replaces the records in a file.
func writeAddresses(file *datadir.File, records []httpapi.AddressRecord) error {
	raw, err := json.Marshal(addressFile{Version: addressFileVersion, Members: records})
	if err != nil {
		return err
	}
	return file.Write(raw)
}

// SetOwn replaces this member's URLs.
func (a *Addresses) SetOwn(urls []string) {
	a.mu.Lock()
	a.own = urls
	a.mu.Unlock()
	a.merge(nil)
}

// Of returns the URLs that a member has configured, or nil. The caller must not modify them.
func (a *Addresses) Of(node string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.records[node].URLs
}

// SetInvited records the servers of an invitation for workers.
func (a *Addresses) SetInvited(token string, urls []string) {
	a.merge([]httpapi.AddressRecord{{NodeID: invitationPrefix + token, URLs: urls, At: time.Now().UTC()}})
}

// Invited returns the servers of an invitation for workers, or nil if they are unknown. The caller must not modify them.
func (a *Addresses) Invited(token string) []string { return a.Of(invitationPrefix + token) }

// merge keeps the later record of each member. It supersedes a wrong record of this member, so a clock that was set back
// or a lost file does not matter.
func (a *Addresses) merge(records []httpapi.AddressRecord) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var merged []string
	for _, r := range records {
		if r.At.After(a.records[r.NodeID].At) {
			a.records[r.NodeID] = r
			merged = append(merged, r.NodeID)
		}
	}
	a.dropOldInvitationsLocked()
	changed := slices.ContainsFunc(merged, func(id string) bool { return !a.records[id].At.IsZero() })
	if old := a.records[a.self]; !slices.Equal(old.URLs, a.own) {
		a.records[a.self] = httpapi.AddressRecord{NodeID: a.self, URLs: a.own, At: laterThan(time.Now().UTC(), old.At)}
		changed = true
	}
	if changed {
		close(a.changed)
		a.changed = make(chan struct{})
	}
}

func (a *Addresses) dropOldInvitationsLocked() {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(a.records)), func(id string) bool { return !strings.HasPrefix(id, invitationPrefix) })
	slices.SortStableFunc(ids, func(x, y string) int { return a.records[x].At.Compare(a.records[y].At) })
	for _, id := range ids[:max(0, len(ids)-maxInvitationRecords)] {
		delete(a.records, id)
	}
}

// all returns the records, and a channel that is closed at their next change.
func (a *Addresses) all() ([]httpapi.AddressRecord, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.records), func(x, y httpapi.AddressRecord) int {
		return cmp.Compare(x.NodeID, y.NodeID)
	}), a.changed
}

// copyLoop passes all records to write, and again after each change or failure, until ctx ends.
func (a *Addresses) copyLoop(ctx context.Context, write func([]httpapi.AddressRecord) error) {
	var backoff retry.Backoff
	for ctx.Err() == nil {
		records, changed := a.all()
		if len(records) > 0 && write(records) != nil {
			await.Sleep(ctx, backoff.Next(retry.Control))
			continue
		}
		backoff.Reset()
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// saveLoop keeps the file current until ctx ends.
func (a *Addresses) saveLoop(ctx context.Context) {
	file := datadir.NewFile(a.path)
	failing := false
	a.copyLoop(ctx, func(records []httpapi.AddressRecord) error {
		err := writeAddresses(file, records)
		if err != nil && !failing {
			a.log.Warn("cannot save site_addresses; after a restart, this node would get them from the other members", "path", a.path, "err", err)
		}
		failing = err != nil
		return err
	})
}

// Announced returns the addresses that sites learn, sorted by member. It returns nil until this member knows all
// members. The caller must not modify the result.
func (t *Tracker) Announced() []httpapi.MemberAddresses {
	if members := t.announced.Load(); members != nil {
		return *members
	}
	return nil
}

// Announce sets the addresses that sites learn. A member outside raft passes those of the member that it follows.
func (t *Tracker) Announce(members []httpapi.MemberAddresses) {
	if len(members) > 0 && !slices.EqualFunc(members, t.Announced(), httpapi.MemberAddresses.Equal) {
		t.announced.Store(&members)
		t.cfg.OnAnnounce()
	}
}

// announceLoop derives the addresses from raft's catalogue of members, until ctx ends. The catalogue keeps a stopped
// member. It is ignored while raft replays its log, because sites would forget the members that it still lacks.
func (t *Tracker) announceLoop(ctx context.Context) {
	for {
		raft := t.cfg.Raft.Changed()
		applied := t.cfg.Raft.FSM().Changed()
		_, configured := t.cfg.Addresses.all()
		table, _ := t.cfg.Table()
		st := t.cfg.Raft.Status()
		view := t.cfg.Raft.FSM().View()
		isListed := slices.ContainsFunc(view.Nodes, func(n fsm.Node) bool { return n.ID == t.cfg.Identity.Get().NodeID })
		isCurrent := st.LeaderID != "" && view.Table.Index >= table.Index
		if st.Role.InRaft() && isListed && (isCurrent || t.Announced() != nil) {
			t.Announce(announcement(view.Nodes, t.cfg.Addresses.Of))
		}
		select {
		case <-ctx.Done():
			return
		case <-raft:
		case <-applied:
		case <-configured:
		}
	}
}

// announcement returns the addresses of the members. If there are too many, those in site_addresses take precedence.
func announcement(nodes []fsm.Node, configured func(node string) []string) (members []httpapi.MemberAddresses) {
	room := httpapi.MaxSiteAddresses
	add := func(name string, urls ...string) {
		if len(urls) > 0 && len(urls) <= room {
			members = append(members, httpapi.MemberAddresses{Name: name, URLs: urls})
			room -= len(urls)
		}
	}
	for _, n := range nodes {
		add(n.Name, configured(n.ID)...)
	}
	for _, n := range nodes {
		if len(configured(n.ID)) == 0 && n.HTTP != "" {
			add(n.Name, "https://"+n.HTTP)
		}
	}
	slices.SortStableFunc(members, func(a, b httpapi.MemberAddresses) int { return httpapi.CompareNames(a.Name, b.Name) })
	return members
}

// redundancy compares the addresses that a site has reported with the announced ones. It returns the zero value if the
// site needs no attention.
func (e entry) redundancy(around Surroundings) (r httpapi.SiteRedundancy) {
	members := around.Announced
	hasOneAddress := len(members) == 1 && len(members[0].URLs) == 1
	if len(members) == 0 || hasOneAddress || around.Table.IsRevoked(e.Token) {
		return r
	}
	reach, reported := e.reach()
	reached := e.reachedMembers(around)
	if len(members) > 1 && len(reached) < 2 {
		r.DependsOn = append(reached, e.Server)[0]
	}
	for _, m := range members {
		hasOtherName := len(m.URLs) == 1 && slices.Contains(reached, m.Name) // such as a public name in the site's file
		for _, url := range m.URLs {
			switch {
			case slices.Contains(reach.Working, url), slices.Contains(r.Missing, url), slices.Contains(r.Unreachable, url):
			case hasOtherName && (reach.OptedOut || slices.Contains(reach.Failing, url)):
			case !slices.Contains(reach.Failing, url):
				r.Missing = append(r.Missing, url)
			case around.Running[m.Name]:
				r.Unreachable = append(r.Unreachable, url)
			}
		}
	}
	switch {
	case e.Token == "" && len(reach.Working) == 1:
		return httpapi.SiteRedundancy{Cause: httpapi.CauseNoToken, DependsOn: r.DependsOn}
	case e.Token == "", !reported && e.ClockOffsetS != 0: // a wrong clock keeps a site from reporting
		return httpapi.SiteRedundancy{}
	case len(r.Missing) > 0 && reach.OptedOut:
		r.Cause = httpapi.CauseOptedOut
	case len(r.Missing) > 0:
		r.Cause = httpapi.CausePending
	case len(r.Unreachable) > 0 || r.DependsOn != "":
		r.Cause = httpapi.CauseUnreachable
	}
	return r
}

// reach returns the site's report of its addresses, and whether it has sent one.
func (e entry) reach() (httpapi.SiteReach, bool) {
	if e.Report == nil || e.Report.Reach == nil {
		return httpapi.SiteReach{}, false
	}
	return *e.Report.Reach, true
}

// hasNewAddress reports whether a site has confirmed a further address between two reports.
func hasNewAddress(was, is *httpapi.SiteReach) bool {
	return was != nil && is != nil && slices.ContainsFunc(slices.Concat(is.Working, is.Failing), func(url string) bool {
		return !slices.Contains(was.Working, url) && !slices.Contains(was.Failing, url)
	})
}

// reachedMembers returns the running members that the site has reported to reach.
func (e entry) reachedMembers(around Surroundings) []string {
	reach, _ := e.reach()
	return slices.DeleteFunc(slices.Clone(reach.Members), func(name string) bool { return !around.Running[name] })
}
