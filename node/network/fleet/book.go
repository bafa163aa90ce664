package fleet

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// missedContacts is how many intervals may pass without a contact before a site is silent.
	missedContacts = 3
	// maxSites bounds the records of a book. Further sites work, but are listed only if they have a collector.
	maxSites = 20_000
	// maxPerNamedToken bounds the records for a token that names a site. Its holder can create any
	// number of node ids, but uses a new one only after losing its data directory.
	maxPerNamedToken = 4
	// maxBeats bounds the collectors of one site whose heartbeats the book records.
	maxBeats = 1000
	// tombstoneLifetime is how long a removal is remembered. A member that was down for longer brings
	// the site back into the list.
	tombstoneLifetime = 90 * 24 * time.Hour
	// workerTombstoneLifetime is short, because workers come and go by the thousand. The leader removes a worker again.
	workerTombstoneLifetime = 2 * time.Minute
)

// Book is a member's record of the sites. Safe for concurrent use.
type Book struct {
	server string // the member's name
	log    *slog.Logger
	urgent chan struct{} // capacity 1: a change should be saved soon
	saving sync.Mutex    // serializes writes of the file; taken before mu

	releaseChanged chan struct{} // capacity 1: a site that is or was too old has sent a report

	mu      sync.Mutex
	entries map[string]*entry // by node id
	serial  uint64            // counts the changes
	changed chan struct{}     // closed and replaced at each change
	isFull  bool              // a site was not recorded, and that has been logged

	uncertified map[string]httpapi.SiteRecord // by token id; see RecordClock
	tunnels     map[string][]*runTunnel       // by node id; see Clones

	// Silence is measured only while the network has a leader, and afresh under each leader.
	epoch      string
	epochBegan time.Time
	slack      time.Duration // how long news from other members may take
}

// entry is the record of one site. Its AgeMS and Runs are unused. Its Silent is set only if the site was
// silent when the current epoch began or when the record arrived.
type entry struct {
	httpapi.SiteRecord
	heard time.Time // the last contact, by the monotonic clock
	// awaited is the last contact before this member started, if the site was in contact with it then.
	awaited time.Time
	// The values of Book.serial at the last change of the record, and of its report.
	changedAt, reportedAt uint64
	// lastReport outlives a removal. If the site's server hears from it before the removal arrives, that
	// server lists the site again without repeating the report.
	lastReport *httpapi.StoredReport
	binding    binding
	runs       runs
	clones     []string // the addresses of running clones; set only in a listed copy
}

// NewBook returns an empty book for the member with the given name.
func NewBook(server string, log *slog.Logger) *Book {
	return &Book{
		server:  server,
		log:     log,
		urgent:  make(chan struct{}, 1),
		changed: make(chan struct{}),
		entries: map[string]*entry{},
		tunnels: map[string][]*runTunnel{},

		releaseChanged: make(chan struct{}, 1),
	}
}

// RecordContact records a site's poll. It reports whether the book lacks the site's current report.
func (b *Book) RecordContact(c httpapi.SiteContact) (wantsReport bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entries[c.NodeID]
	if e != nil && e.hasJustLeft() {
		return false
	}
	isNew := e == nil || e.Removed
	if (isNew || e.Token != c.Caller.Token) && !b.hasRoomLocked(c.NodeID, c.Caller) {
		return false
	}
	if isNew && c.Serial != "" && c.Report == nil { // listing it now would show a site without its name
		return true
	}
	e = b.touchLocked(c.NodeID)
	e.EveryMS = c.Every.Milliseconds()
	e.Address = c.Address
	e.Server = b.server
	e.Token = c.Caller.Token
	e.TokenName = c.Caller.Site
	e.WorkerOf = c.Caller.WorkerOf
	e.TokenExpires = c.Caller.Expires
	b.bindLocked(e)
	if e.TokenRevision != c.Caller.Revision || e.TokenKey != c.Caller.Key || (e.TokenRights == nil) != (c.Caller.Rights == nil) {
		await.Signal(b.urgent)
	}
	e.TokenRevision = c.Caller.Revision
	e.TokenKey = c.Caller.Key
	e.TokenRights = c.Caller.Rights
	e.ClockOffsetS = clockOffset(c)
	if c.Report != nil {
		b.setReportLocked(e, &httpapi.StoredReport{SiteReport: *c.Report, Serial: c.Serial, At: e.Contact})
	}
	b.updateNameRequestsLocked(e)
	return c.Serial != "" && (e.Report == nil || e.Report.Serial != c.Serial)
}

// RecordBeat records the heartbeat of a site's collector, which repeats its registration. replicated is the
// time of its last heartbeat in raft's log. RecordBeat returns false if the book is full, or if the site has
// a token and no record. Only a poll records such a site, because a registration does not say whether its
// token names a site and is therefore limited.
func (b *Book) RecordBeat(put fsm.CollectorPut, replicated time.Time) bool {
	node, collector := put.Node, put.ID
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[node]; (e == nil || e.Removed) && (put.Token != "" || !b.hasRoomLocked(node, httpapi.Caller{})) {
		return false
	}
	e := b.touchLocked(node)
	if e.Report == nil {
		e.EveryMS = max(e.EveryMS, put.EveryMS)
	}
	if _, known := e.Beats[string(collector)]; !known && len(e.Beats) >= maxBeats {
		return false
	}
	if e.Beats == nil {
		e.Beats = map[string]httpapi.SiteBeat{}
	}
	at := laterThan(laterThan(e.Contact, replicated), e.Beats[string(collector)].At)
	e.Beats[string(collector)] = httpapi.SiteBeat{At: at, EveryMS: put.EveryMS}
	return true
}

// UpdateBeats replaces each heartbeat in beats for which the book has a later one. beats has the
// heartbeats that went through raft, for all external collectors. The book forgets old heartbeats of
// other collectors.
func (b *Book) UpdateBeats(beats map[fsm.CollectorID]fsm.Beat) {
	const retention = time.Hour // raft may still be replaying the collector's registration
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		for id, beat := range e.Beats {
			old, listed := beats[fsm.CollectorID(id)]
			switch {
			case listed && beat.At.After(old.Last):
				beats[fsm.CollectorID(id)] = fsm.Beat{Last: beat.At, Every: time.Duration(beat.EveryMS) * time.Millisecond}
			case !listed && e.Contact.Sub(beat.At) > retention:
				delete(e.Beats, id)
			}
		}
	}
}

// Has reports whether the book has a record of a site that is not removed.
func (b *Book) Has(node string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entries[node]
	return e != nil && !e.Removed
}

// Remove removes a site from the list of all members. The site returns with its next report.
func (b *Book) Remove(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[node]; e != nil && !e.Removed {
		b.touchLocked(node)
		e.SiteRecord = httpapi.SiteRecord{
			NodeID:      node,
			Contact:     e.Contact,
			Removed:     true,
			RemovedName: e.TokenName,
			WorkerOf:    e.WorkerOf,
			Claim:       e.Claim,
			TokenClaim:  e.TokenClaim,
		}
		b.updateNameRequestsLocked(e)
		await.Signal(b.urgent)
	}
}

// SetEpoch says which leader the network has, or "" if it has none. Without a leader the members may
// be unable to share their contacts, so no site becomes silent. A new epoch restarts the timeouts of the
// sites that are not silent yet. slack is how long a contact with another member may take to arrive.
func (b *Book) SetEpoch(epoch string, slack time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.slack = slack
	if epoch == b.epoch {
		return
	}
	now := time.Now()
	for _, e := range b.entries {
		e.Silent = b.isSilentLocked(e, now)
	}
	b.epoch = epoch
	b.epochBegan = now
}

func (b *Book) isSilentLocked(e *entry, now time.Time) bool {
	limit := missedContacts*time.Duration(e.EveryMS)*time.Millisecond + b.slack
	isOverdue := b.epoch != "" && min(now.Sub(e.heard), now.Sub(b.epochBegan)) > limit
	return !e.Removed && (e.Silent || isOverdue || e.hasEnded())
}

func (e entry) tombstoneLifetime() time.Duration {
	if e.WorkerOf != "" {
		return workerTombstoneLifetime
	}
	return tombstoneLifetime
}

// hasEnded reports whether a short-lived site has said in its last report that it ends with undelivered files.
func (e entry) hasEnded() bool { return e.Report != nil && e.Report.Code == spool.CodeEnded }

// Merge adds the records of another member. The order of calls does not affect the result.
func (b *Book) Merge(records []httpapi.SiteRecord) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range records {
		if fsm.CheckIdent(r.NodeID) != nil {
			continue
		}
		fits := b.entries[r.NodeID] != nil || len(b.entries) < maxSites
		// A removal does not displace another one, or full books would pass them back and forth.
		if !fits && !r.Removed {
			fits = b.hasRoomLocked(r.NodeID, httpapi.Caller{})
		}
		if fits {
			b.mergeLocked(r)
		}
	}
}

func (b *Book) mergeLocked(r httpapi.SiteRecord) {
	e := b.entries[r.NodeID]
	if e == nil {
		e = new(entry)
		b.entries[r.NodeID] = e
	}
	old := e.SiteRecord
	switch {
	case old.NodeID == "" || r.Contact.After(old.Contact):
		e.SiteRecord = r
		e.heard = time.Now().Add(-time.Duration(max(r.AgeMS, 0)) * time.Millisecond)
		b.recordChangeLocked(e)
		if old.NodeID == "" || old.Removed != r.Removed {
			await.Signal(b.urgent)
		}
		e.Report = nil
		if !r.Removed {
			e.Report = e.lastReport
			e.FirstSeen = earlier(old.FirstSeen, r.FirstSeen)
		}
	case r.Contact.Equal(old.Contact):
		e.Silent = e.Silent || r.Silent
		if !e.Restored.IsZero() && r.Restored.Before(e.Restored) { // the other member has observed the site for longer
			e.Restored = r.Restored
			b.recordChangeLocked(e)
		}
	}
	if first := earlier(e.FirstSeen, r.FirstSeen); !e.Removed && !first.Equal(e.FirstSeen) {
		e.FirstSeen = first
		b.recordChangeLocked(e)
	}
	if !e.Removed && r.Report != nil && (e.Report == nil || r.Report.At.After(e.Report.At)) {
		b.recordChangeLocked(e)
		b.setReportLocked(e, r.Report)
	}
	b.bindLocked(e)
	b.mergeTransfersLocked(e, old, r)
	b.mergeNameRequestsLocked(e, old, r)
	Clones{b}.mergeLocked(e, r.Runs)
}

// since returns the records that have changed after the given serial, the current serial, and a channel
// that is closed at the next change. It omits the reports that have not changed.
func (b *Book) since(serial uint64) (records []httpapi.SiteRecord, current uint64, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.dropTombstonesLocked(now)
	for _, e := range b.entries {
		if e.changedAt <= serial {
			continue
		}
		r := e.SiteRecord
		r.AgeMS = now.Sub(e.heard).Milliseconds()
		r.Silent = b.isSilentLocked(e, now)
		r.Beats = maps.Clone(e.Beats)
		r.Runs = e.runs.records(now)
		if e.reportedAt <= serial {
			r.Report = nil
		}
		records = append(records, r)
	}
	slices.SortFunc(records, func(x, y httpapi.SiteRecord) int { return cmp.Compare(x.NodeID, y.NodeID) })
	return records, b.serial, b.changed
}

// hasRoomLocked reports whether the book may record a site that it does not list with the caller's token.
func (b *Book) hasRoomLocked(node string, caller httpapi.Caller) bool {
	room := b.entries[node] != nil || len(b.entries) < maxSites || b.forgetRemovalLocked()
	if room && caller.Site != "" && caller.WorkerOf == "" {
		sameToken := 0
		for _, e := range b.entries {
			if e.Token == caller.Token {
				sameToken++
			}
		}
		room = sameToken < maxPerNamedToken
	}
	if !room && !b.isFull {
		b.isFull = true
		b.log.Warn("reports of a site are dropped, because the network or its token has too many sites",
			"node", node, "site", caller.Site, "token", caller.Token, "limit", maxSites, "limit_per_named_token", maxPerNamedToken,
			"remedy", fmt.Sprintf("remove retired sites with %s", message.Run("sites rm")))
	}
	return room
}

// forgetRemovalLocked deletes the oldest record of a removed site. It reports whether there was one.
func (b *Book) forgetRemovalLocked() bool {
	var oldest *entry
	for _, e := range b.entries {
		if e.Removed && (oldest == nil || e.Contact.Before(oldest.Contact)) {
			oldest = e
		}
	}
	if oldest != nil {
		delete(b.entries, oldest.NodeID)
	}
	return oldest != nil
}

// touchLocked records a contact with a site now, and returns the site's entry.
func (b *Book) touchLocked(node string) *entry {
	e := b.entries[node]
	if e == nil {
		e = &entry{SiteRecord: httpapi.SiteRecord{NodeID: node, Removed: true}}
		b.entries[node] = e
	}
	e.heard = time.Now()
	next := laterThan(e.heard.UTC().Truncate(time.Millisecond), e.Contact)
	if e.Removed {
		e.FirstSeen = next
		await.Signal(b.urgent)
	}
	if e.Restored.IsZero() { // otherwise the gap begins with the backup, and is no absence of the site
		e.recordAbsence(next)
	}
	e.Restored = time.Time{}
	e.Contact = next
	e.Silent = false
	e.Removed = false
	b.recordChangeLocked(e)
	return e
}

// setReportLocked stores a report. The caller must have recorded the change of the entry.
func (b *Book) setReportLocked(e *entry, report *httpapi.StoredReport) {
	next := &httpapi.StoredReport{SiteReport: report.Bounded(), Serial: report.Serial, At: report.At}
	if isUrgentReport(e.Report, next) {
		await.Signal(b.urgent)
	}
	if isTooOld(e.lastReport) || isTooOld(next) {
		await.Signal(b.releaseChanged)
	}
	e.Report = next
	e.lastReport = next
	e.reportedAt = b.serial
}

// isUrgentReport reports whether a site's next report has a change that must not wait. last may be nil.
func isUrgentReport(last, next *httpapi.StoredReport) bool {
	if last == nil || next.Code == spool.CodeEnded {
		return true
	}
	hasChanged := last.Name != next.Name || last.Version != next.Version || last.StoredKey != next.StoredKey
	return hasChanged || hasNewAddress(last.Reach, next.Reach)
}

func (b *Book) recordChangeLocked(e *entry) {
	b.serial++
	e.changedAt = b.serial
	close(b.changed)
	b.changed = make(chan struct{})
}

// laterThan returns t, or a time just after previous if the clock that set previous is ahead.
func laterThan(t, previous time.Time) time.Time {
	if t.After(previous) {
		return t
	}
	return previous.Add(time.Millisecond).UTC()
}

// earlier returns the earlier of two times, ignoring a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// binding says since when this member has seen a device with a token id and a name. Members never share bindings,
// because a thief of the network key could then backdate its own device.
type binding struct {
	Token string    `json:"token"`
	Name  string    `json:"name"`
	Since time.Time `json:"since"` // by this member's clock
}

func (e *entry) matches(b binding) bool { return b.Token == e.Token && b.Name == e.TokenName }

// bindLocked starts a new binding if the entry's token id or name has changed.
func (b *Book) bindLocked(e *entry) {
	if e.Token != "" && !e.matches(e.binding) {
		e.binding = binding{e.Token, e.TokenName, time.Now().UTC()}
		await.Signal(b.urgent)
	}
}

// bindings returns the bindings by node id. The result is never nil.
func (b *Book) bindings() map[string]binding {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[string]binding{}
	for node, e := range b.entries {
		if e.binding.Token != "" {
			all[node] = e.binding
		}
	}
	return all
}

// restoreBindings applies the bindings of the file that the book has just loaded. A file of version 0.5.0 or earlier has
// none, so the times in its records count.
func (b *Book) restoreBindings(saved map[string]binding) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for node, e := range b.entries {
		if saved == nil {
			e.binding.Since = cmp.Or(e.TokenClaim.Since, e.binding.Since)
		} else if e.matches(saved[node]) {
			e.binding = saved[node]
		}
	}
}
