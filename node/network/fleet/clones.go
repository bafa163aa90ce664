package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file distinguishes the restart of a site from a second machine with its identity. See "Clones" in
// ../site/DESIGN.md.

const (
	// proofTime is how long a new run waits for a sign of life from a run that still seems connected.
	proofTime = 10 * time.Second
	// pollGap is how long a run counts as connected between two polls.
	pollGap = 2 * time.Second
)

// RunRequest says which process of a site has sent a request. The zero value is always admitted.
type RunRequest struct {
	node, run, address string
	isClone            bool // a member has rejected the run before
}

// RunOf returns the run that has sent a request in the name of a node. It returns the zero value for a site of an older
// version, and for a caller that cannot prove to be that node.
func RunOf(r *admin.Request, node string) RunRequest {
	id, isClone := httpapi.ParseRun(r.Header)
	if fsm.CheckIdent(id) != nil || r.Authorize(httpapi.RightNode, node) != nil {
		return RunRequest{}
	}
	return RunRequest{node: node, run: id, address: httpapi.RemoteIP(r.Request), isClone: isClone}
}

type pollState uint8

const (
	pollOpen        pollState = iota
	pollInterrupted           // the member has ended the poll to find out whether the run is alive
	pollEnded
)

// runPoll is a poll of a run at this member. Book.mu guards it.
type runPoll struct {
	state       pollState
	interrupted chan struct{} // closed in pollInterrupted
	rivals      runs          // the later runs that were known when the member interrupted the poll
}

// runTunnel is an open tunnel of a run at this member.
type runTunnel struct {
	run   string
	close context.CancelFunc
}

// Clones admits the requests with which a site gets files: its polls, tunnels and registrations. Safe for concurrent use.
type Clones struct{ book *Book }

// Clones returns the check for clones of the member's sites.
func (t *Tracker) Clones() Clones { return Clones{t.book} }

// Admit returns ErrClone if an earlier run of the site has been alive beside this run. It returns ErrUnavailable for at
// most proofTime while that is undecided.
func (c Clones) Admit(req RunRequest) error {
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	_, _, err := c.admitLocked(req)
	return err
}

// admitLocked is like Admit, and returns the site and its run. Both are nil if the book has no record of the site.
func (c Clones) admitLocked(req RunRequest) (*entry, *run, error) {
	e := c.book.entries[req.node]
	if e == nil && req.isClone {
		return nil, nil, cloneProblem()
	}
	if e == nil {
		return nil, nil, nil
	}
	r := e.runs.find(req.run)
	if r == nil {
		r = e.runs.add(req)
		c.changedLocked(e)
	}
	r.Clone = r.Clone || req.isClone
	if r.Clone {
		if !r.Connected || time.Since(r.changed) > proofTime { // keeps the alarm current
			r.Address = req.address
			r.setConnected(true)
			c.changedLocked(e)
		}
		return e, r, cloneProblem()
	}
	earlier, _ := e.runs.around(r)
	for _, other := range earlier {
		if !other.Connected {
			continue
		}
		isAwaited := time.Since(r.learned) < proofTime && !c.book.isSilentLocked(e, time.Now())
		if isAwaited || time.Since(other.changed) < proofTime {
			return e, r, httpapi.Problemf(httpapi.ErrUnavailable, "waiting up to %v to confirm that the site's previous process has stopped", proofTime)
		}
		other.setConnected(false)
		c.changedLocked(e)
	}
	return e, r, nil
}

func cloneProblem() error {
	return httpapi.Problemf(httpapi.ErrClone, "this machine is a clone and gets no files, because another machine has connected with its identity first")
}

// BeginPoll is like Admit for a poll. follows is set if the site sends such a poll only after a response to its previous
// poll. The caller must respond when interrupted is closed, and call end when it has responded or the site has
// disconnected.
func (c Clones) BeginPoll(req RunRequest, follows bool) (interrupted <-chan struct{}, end func(disconnected bool), err error) {
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	e, r, err := c.admitLocked(req)
	if r == nil || err != nil {
		return nil, func(bool) {}, err
	}
	// A single poll proves nothing, because the network may deliver it after its process has stopped.
	if follows && r.poll != nil {
		c.rejectLocked(e, r.poll.rivals)
	}
	p := &runPoll{interrupted: make(chan struct{})}
	r.poll = p
	if !r.Connected || r.Address != req.address {
		r.Address = req.address
		r.setConnected(true)
		c.book.recordChangeLocked(e)
	}
	c.enforceLocked(e)
	return p.interrupted, func(disconnected bool) { c.endPoll(e, r, p, disconnected) }, nil
}

// rejectLocked marks runs as clones. A clone raises the alarm only with its next request, because it may have stopped.
func (c Clones) rejectLocked(e *entry, clones runs) {
	for _, r := range clones {
		if !r.Clone {
			r.Clone = true
			r.setConnected(false)
			c.book.recordChangeLocked(e)
			await.Signal(c.book.urgent)
		}
	}
}

func (c Clones) endPoll(e *entry, r *run, p *runPoll, disconnected bool) {
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	wasInterrupted := p.state == pollInterrupted
	p.state = pollEnded
	switch {
	case disconnected:
		c.disconnectLocked(e, r, p)
	case !wasInterrupted:
		time.AfterFunc(pollGap, func() {
			c.book.mu.Lock()
			defer c.book.mu.Unlock()
			c.disconnectLocked(e, r, p)
		})
	}
}

// disconnectLocked records that a run has stopped polling, unless another poll has followed last.
func (c Clones) disconnectLocked(e *entry, r *run, last *runPoll) {
	if r.poll == last && r.isActive() {
		r.poll = nil
		r.setConnected(false)
		c.changedLocked(e)
	}
}

// BeginTunnel is like Admit for a tunnel. The caller must close the tunnel when life ends, and call end afterwards.
func (c Clones) BeginTunnel(req RunRequest) (life context.Context, end func(), err error) {
	b := c.book
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, _, err := c.admitLocked(req); err != nil || req.run == "" {
		return context.Background(), func() {}, err
	}
	life, cancel := context.WithCancel(context.Background())
	tunnel := &runTunnel{run: req.run, close: cancel}
	b.tunnels[req.node] = append(b.tunnels[req.node], tunnel)
	return life, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.tunnels[req.node] = slices.DeleteFunc(b.tunnels[req.node], func(other *runTunnel) bool { return other == tunnel })
		if len(b.tunnels[req.node]) == 0 {
			delete(b.tunnels, req.node)
		}
	}, nil
}

// mergeLocked adds the runs that another member has recorded for a site.
func (c Clones) mergeLocked(e *entry, records []httpapi.SiteRun) {
	if hasChanged := e.runs.merge(records); hasChanged {
		c.changedLocked(e)
	}
}

// changedLocked shares a change of a site's runs with the other members, and applies it to this member's connections.
func (c Clones) changedLocked(e *entry) {
	c.book.recordChangeLocked(e)
	c.enforceLocked(e)
}

// enforceLocked ends the polls and tunnels of clones. It also interrupts the poll of each run that has a later rival.
func (c Clones) enforceLocked(e *entry) {
	for _, r := range e.runs {
		if !r.isPolling() {
			continue
		}
		_, rivals := e.runs.around(r)
		if r.Clone || len(rivals) > 0 {
			r.poll.rivals = rivals
			r.poll.state = pollInterrupted
			close(r.poll.interrupted)
		} else if !r.Connected { // the member that the site has left has missed its polls
			r.setConnected(true)
			c.book.recordChangeLocked(e)
		}
	}
	for _, tunnel := range c.book.tunnels[e.NodeID] {
		if r := e.runs.find(tunnel.run); r != nil && r.Clone {
			tunnel.close()
		}
	}
}

// The types below keep the runs of one site. Clones decides from them which machine is the site.

const (
	// maxRuns bounds the recorded runs of a site.
	maxRuns = 16
	// runLifetime is how long a disconnected run keeps its rank before newer runs. Its link may only be down.
	runLifetime = 3 * 24 * time.Hour
	// cloneSilence is how long after its last poll a clone is reported. A rejected site polls every 30 s.
	cloneSilence = 90 * time.Second
)

// run is this member's view of a process of a site. Its AgeMS is unused.
type run struct {
	httpapi.SiteRun
	learned time.Time // when this member learned of the run
	changed time.Time // Changed by the monotonic clock
	poll    *runPoll  // the run's latest poll at this member; nil if it has made none
}

func (r *run) setConnected(connected bool) {
	r.Connected = connected
	r.changed = time.Now()
	r.Changed = laterThan(r.changed.UTC().Truncate(time.Millisecond), r.Changed)
}

func (r *run) isActive() bool  { return r.Connected && !r.Clone }
func (r *run) isPolling() bool { return r.poll != nil && r.poll.state == pollOpen }

// runs lists the runs of a site in the order of their first contacts. Book.mu guards it.
type runs []*run

func (all runs) find(id string) *run {
	if i := slices.IndexFunc(all, func(r *run) bool { return r.ID == id }); i >= 0 {
		return all[i]
	}
	return nil
}

// around returns the runs before and after r, without the clones.
func (all runs) around(r *run) (earlier, later runs) {
	for _, other := range all {
		switch {
		case other.Clone:
		case compareRuns(other, r) < 0:
			earlier = append(earlier, other)
		case compareRuns(other, r) > 0:
			later = append(later, other)
		}
	}
	return earlier, later
}

func compareRuns(a, b *run) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID)) }

// add records the first contact of a run.
func (all *runs) add(req RunRequest) *run {
	now := time.Now()
	r := &run{learned: now, changed: now}
	r.SiteRun = httpapi.SiteRun{ID: req.run, Address: req.address, Since: now.UTC().Truncate(time.Millisecond), Clone: req.isClone}
	for _, other := range *all {
		r.Since = laterThan(r.Since, other.Since)
	}
	*all = append(*all, r)
	all.trim()
	return r
}

// merge adds the runs that another member has recorded, and reports whether the list has changed.
func (all *runs) merge(records []httpapi.SiteRun) (hasChanged bool) {
	now := time.Now()
	var touched runs
	for _, record := range records {
		changed := now.Add(-time.Duration(max(record.AgeMS, 0)) * time.Millisecond)
		r := all.find(record.ID)
		if r == nil {
			r = &run{SiteRun: record, learned: now, changed: changed}
			*all = append(*all, r)
			touched = append(touched, r)
			continue
		}
		before := r.SiteRun
		if record.Changed.After(r.Changed) {
			r.Address = record.Address
			r.Connected = record.Connected
			r.Changed = record.Changed
			r.changed = changed
		} else if record.Changed.Equal(r.Changed) && record.Connected { // Load has cleared it
			r.Connected = true
			r.changed = changed
		}
		r.Since = earlier(r.Since, record.Since)
		r.Clone = r.Clone || record.Clone
		if r.SiteRun != before {
			touched = append(touched, r)
		}
	}
	all.trim()
	return slices.ContainsFunc(touched, func(r *run) bool { return slices.Contains(*all, r) })
}

// trim sorts the runs, and drops the oldest beyond the limits. The first active run always stays.
func (all *runs) trim() {
	slices.SortFunc(*all, compareRuns)
	first := slices.IndexFunc(*all, (*run).isActive)
	var kept runs
	for i, r := range slices.Backward(*all) {
		limit := (*all)[len(*all)-1].Since.Add(-runLifetime) // not the clock, so that all members agree
		hasExpired := !r.isActive() && r.Since.Before(limit) && r.Changed.Before(limit)
		isSurplus := len(kept) >= maxRuns-1 || hasExpired
		if i == first || !isSurplus {
			kept = append(kept, r)
		}
	}
	slices.Reverse(kept)
	*all = kept
}

// records returns the runs as members share and store them.
func (all runs) records(now time.Time) (records []httpapi.SiteRun) {
	for _, r := range all {
		record := r.SiteRun
		record.AgeMS = now.Sub(r.changed).Milliseconds()
		records = append(records, record)
	}
	return records
}

// cloneAddresses returns the address of each clone that is running.
func (all runs) cloneAddresses(now time.Time) (addresses []string) {
	for _, r := range all {
		if r.Clone && r.Connected && now.Sub(r.changed) < cloneSilence {
			addresses = append(addresses, r.Address)
		}
	}
	return addresses
}

// cloned returns the condition of a listed site while a clone of its machine runs.
func (e entry) cloned() spool.Condition {
	if len(e.clones) == 0 {
		return spool.Condition{}
	}
	addresses := slices.Compact(slices.Sorted(slices.Values(e.clones)))
	reason := fmt.Sprintf("several machines use its identity: its files are reserved for the first machine, last seen at %s, and a clone at %s gets none",
		e.Address, strings.Join(addresses, ", "))
	return spool.Stuck(spool.CodeToken, reason, httpapi.CloneRemedy())
}
