package sending

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Status is a snapshot of one outbox. A pending outbox has only Config, Name, Path, Stopped and Issues.
type Status struct {
	Config     config.Uploader // as when the outbox was opened; only its rules can change without reopening it
	Name, Path string
	Pending    bool
	Closed     bool           // it is not configured any more, and has files; see closed.go
	Stopped    string         // why no files are claimed; "" if they are
	Issues     []health.Issue // of the outbox and its queues, the most specific first

	Stats    outbox.Stats
	InFlight int         // files being sent, each counted once
	Queued   int         // claimed and unclaimed files that are not in flight
	Retained Retained    // not part of Queued
	Waiting  []Unclaimed // files that may be claimed later, sorted by reason
	Rejected []Unclaimed // entries that cannot be claimed as they are, sorted by reason
	Queues   []delivery.QueueStatus
	Totals   delivery.Totals
	Fetchers []FetcherStatus
	Copy     *CopyStatus // nil unless a directory is copied into the outbox
	// WireBytes is the traffic with each collector, by the name of its queue.
	WireBytes map[string]uint64
	Swept     uint64 // files that were removed from the archive
	Throttled bool   // Config.Rate slows deliveries
	Space     diskguard.Space
}

// Statuses returns the status of the open outboxes, including former ones, and then of the pending
// and the closed outboxes. It never waits for a disk.
func (o *Outboxes) Statuses() (all []Status) {
	for i, r := range o.all() {
		if i == 0 {
			o.names.refresh()
		}
		all = append(all, o.statusOf(r))
	}
	return slices.Concat(all, o.pendingStatuses(), o.closedStatuses())
}

// FormerCollectors combines [delivery.Uploader.FormerCollectors] of all outboxes.
func (o *Outboxes) FormerCollectors() map[string]string {
	nodes := map[string]string{}
	for _, r := range o.all() {
		maps.Copy(nodes, r.uploader.FormerCollectors())
	}
	return nodes
}

// Blocked returns why one of the outboxes cannot claim files, or "" if all can.
func (o *Outboxes) Blocked() string {
	if pending := o.pendingStatuses(); len(pending) > 0 {
		return pending[0].Issues[0].ForNode().Reason
	}
	for _, r := range o.all() {
		if diskguard.IsStalled(r.monitor) {
			return fmt.Sprintf("outbox %s: %v", r.name, diskguard.ErrStalled)
		}
		if c := r.claimCondition(); !c.OK() {
			return fmt.Sprintf("outbox %s: %s", r.name, c.ReasonText().Within(r.name))
		}
		if r.outbox.Stats().Full {
			return fmt.Sprintf("outbox %s: the disk is full", r.name)
		}
	}
	return ""
}

// Exists reports whether an operator should see a queue: it has a directory, and it has files or its
// collector is in the table.
func Exists(q delivery.QueueStatus) bool {
	return q.HasDirectory && (q.State != delivery.StateGone || q.Depth.Files+q.Retained.Files > 0)
}

func (o *Outboxes) statusOf(r *role) Status {
	claims := r.claimCondition()
	stats, copied := r.stats()
	s := Status{
		Config: r.cfg, Name: r.name, Path: r.path(), Stopped: claims.Reason,
		Stats: stats, Copy: copied, Queues: r.uploader.Status(), Totals: r.uploader.Totals(), Swept: r.swept.Load(),
	}
	s.InFlight = min(inFlight(s.Queues), s.Stats.Claimed) // one file may be in flight to several collectors
	s.Queued = s.Stats.Unclaimed + max(0, s.Stats.Claimed-s.InFlight)
	loopback := o.network.Loopback()
	steps := o.unclaimedSteps(r, loopback.Table())
	s.Waiting, s.Rejected = steps.describe(s.Stats.Waiting), steps.describe(s.Stats.Rejected)
	token := o.ownToken(r)
	token.explainUnclaimed(s.Waiting)
	explainMissingTable(s.Waiting, o.network.AwaitingTable())
	s.Throttled = r.rate != nil && r.rate.Delaying()
	if space := r.space.Load(); space != nil {
		s.Space = *space
	}
	s.Retained = retainedOf(s.Queues, loopback.Table(), s.Stats.Claimed+s.Stats.Retained)
	s.WireBytes = make(map[string]uint64, len(s.Queues))
	for i, q := range s.Queues {
		s.WireBytes[q.Name] = r.links.WireBytes(q.Address)
		q.Condition = queueCondition(q, loopback)
		s.Queues[i].Condition = token.explainQueue(q)
	}

	s.Issues = s.issues(claims) // their causes do not depend on the outbox
	for i, issue := range s.Issues {
		s.Issues[i].Condition = o.selectOutbox(r, issue.Condition)
	}
	for i, q := range s.Queues {
		s.Queues[i].Condition = o.selectOutbox(r, q.Condition)
	}
	if sample := r.fetchers.Load(); sample != nil && !r.former {
		var issues []health.Issue
		s.Fetchers, issues = sample.describe(s.subject(), s.Path, intake.Readiness(r.cfg.Ready))
		s.Issues = append(s.Issues, issues...)
	}
	if copied != nil {
		s.Waiting = append(s.Waiting, steps.describe(copied.leftOut())...)
		s.Issues = append(r.copying.issues(s), s.Issues...)
	}
	s.addFetchDead(int(r.fetchDead.Load()))
	if reason := r.sweepErr.Load(); reason != nil {
		s.Issues = append(s.Issues, s.subject().Issue("archive", spool.Stuck(spool.CodeDisk, "cannot remove expired files from the archive: "+*reason,
			fmt.Sprintf("check that user %s can remove files from %s and that its disk works", userdb.OwnName(), r.cfg.Archive))))
	}
	if diskguard.IsStalled(r.monitor) {
		s.Issues = slices.Insert(s.Issues, 0, diskguard.StallIssue(s.subject(), outboxDirs(r.cfg)))
	}
	if !r.former {
		var strays []health.Issue
		o.locked(func() { strays = o.strayIssuesLocked(r.cfg) })
		s.Issues = slices.Concat(o.pauseIssues(s.subject()), strays, s.Issues, o.formerIssues(r.cfg))
	}
	return s
}

// selectOutbox adds --outbox to the steps of a remedy whose queue exists in another outbox too.
func (o *Outboxes) selectOutbox(r *role, c spool.Condition) spool.Condition {
	if c.Detail == nil {
		return c
	}
	c.SetRemedy("%s", c.RemedyText().MapSteps(func(step message.Command) message.Command {
		hasQueue := func(other *role) bool { return other != r && other.uploader.HasQueue(step.Queue()) }
		if step.Queue() == "" || !slices.ContainsFunc(o.all(), hasQueue) {
			return step
		}
		return step.With("--outbox", message.Outbox(r.name))
	}))
	return c
}

// pendingStatuses reports the configured outboxes that are not open.
func (o *Outboxes) pendingStatuses() (all []Status) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.cfg {
		p := o.pending[c.Spool]
		if p == nil {
			continue
		}
		s := Status{Config: c, Name: c.Name, Path: c.Spool, Pending: true}
		issue := diskguard.ErrorIssue(s.subject(), s.Path, p.cause, p.since)
		if diskguard.IsStalled(&p.monitor) {
			issue = diskguard.StallIssue(s.subject(), outboxDirs(c))
		}
		strays := o.strayIssuesLocked(c)
		if len(strays) > 0 && o.strays[c.Spool].Hidden { // spools shows only the first issue
			strays[0].SetReason("%s; also, %s", strays[0].ReasonText(), issue.ReasonText())
		}
		s.Stopped, s.Issues = issue.Reason, append(strays, issue)
		all = append(all, s)
	}
	return all
}

// inFlight counts a file once for each collector that it is being sent to.
func inFlight(queues []delivery.QueueStatus) (files int) {
	for _, q := range queues {
		files += q.InFlight
	}
	return files
}

// nameCache holds the names of the known nodes. An uploader needs the names while it holds its own
// lock, and must not call into package network at that time. Statuses refreshes the cache.
type nameCache struct {
	load func() map[string]string
	byID atomic.Pointer[map[string]string]
}

func (c *nameCache) refresh() { c.byID.Store(new(c.load())) }

// of returns the name of a node, or "" if it is unknown.
func (c *nameCache) of(nodeID string) string {
	if byID := c.byID.Load(); byID != nil {
		return (*byID)[nodeID]
	}
	return ""
}
