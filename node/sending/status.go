package sending

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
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

// Status is the branch of one outbox in the node's [httpapi.Report], with the issues and the facts from which the node
// derives its problems. The conditions are not rendered yet, and the branch lacks its own, which the worst issue decides.
type Status struct {
	httpapi.Spool
	Listed []httpapi.Queue // the queues that an operator should see

	Config    config.Uploader // as when the outbox was opened; only its rules can change without reopening it
	IsUnready bool            // it is pending for a reason that makes the node not ready
	Issues    []health.Issue  // of the outbox and its queues, the most specific first
	Advice    []string        // the protections that the outbox lacks

	// The remaining fields are zero unless the outbox is open.

	Stats  outbox.Stats
	Queues []delivery.QueueStatus
	// NonWorkers has the inboxes without the option worker in clusters that have workers.
	NonWorkers []fsm.Collector
	// TrafficBytes is as in [delivery.Progress].
	TrafficBytes int64

	account      Account
	unclaimed    []Unclaimed       // the rejected entries, and then the waiting files
	copied       *CopyStatus       // nil unless a directory is copied into the outbox
	obstacles    []outbox.Obstacle // the entries of inboxes because of which files are dead letters
	space        diskguard.Space
	mayHideFiles bool // a missing mount or another fault keeps the node from seeing all files
}

func newStatus(cfg config.Uploader, name, path string) Status {
	s := Status{Config: cfg, Name: name, Kind: httpapi.KindOutbox, Path: path, Targets: []httpapi.Target{}}
	s.setCopy(&CopyStatus{})
	return s
}

// Statuses returns the status of the open outboxes, including former ones, and then of the pending
// and the closed outboxes. It never waits for a disk.
func (o *Outboxes) Statuses() (all []Status) {
	var pending, closed []Status
	views := o.dirs.views()
	if len(o.dirs.roles()) > 0 {
		o.names.refresh()
	}
	for _, v := range views {
		switch {
		case v.role != nil:
			all = append(all, o.statusOf(v))
		case v.state == statePending:
			pending = append(pending, v.pendingStatus())
		case v.hasLeftovers():
			closed = append(closed, v.closedStatus(o.node))
		}
	}
	slices.SortFunc(closed, func(a, b Status) int { return cmp.Compare(a.Path, b.Path) })
	all = slices.Concat(all, pending, closed)
	configured := o.Configuration()
	for i := range all {
		all[i].setOptions(configured)
	}
	return all
}

// FormerCollectors combines [delivery.Uploader.FormerCollectors] of all outboxes.
func (o *Outboxes) FormerCollectors() map[string]string {
	nodes := map[string]string{}
	for _, r := range o.dirs.roles() {
		maps.Copy(nodes, r.uploader.FormerCollectors())
	}
	return nodes
}

// Blocked returns why one of the outboxes cannot claim files, or "" if all can.
func (o *Outboxes) Blocked() string {
	pending := slices.DeleteFunc(o.dirs.views(statePending), func(v view) bool { return v.awaitsCopiedDir() })
	if len(pending) > 0 {
		return pending[0].pendingStatus().Issues[0].ForNode().Reason
	}
	for _, v := range o.dirs.views(stateOpen, stateAway, stateDraining) {
		r := v.role
		if diskguard.IsStalled(r.monitor) {
			return fmt.Sprintf("outbox %s: %v", r.name, diskguard.ErrStalled)
		}
		if c := v.claimCondition(); !c.OK() {
			return fmt.Sprintf("outbox %s: %s", r.name, c.ReasonText().Within(r.name))
		}
		if r.outbox.Stats().Full {
			return fmt.Sprintf("outbox %s: the disk is full", r.name)
		}
	}
	return ""
}

// statusOf returns the status of an open outbox.
func (o *Outboxes) statusOf(v view) Status {
	r := v.role
	claims := v.claimCondition()
	s := newStatus(r.cfg, r.name, r.path())
	s.State = claims.Reason
	s.Stats, s.copied = r.stats()
	s.Queues = r.uploader.Status()
	s.NonWorkers = r.uploader.NonWorkers()
	s.obstacles = r.outbox.DeadLetters().Obstacles()
	s.mayHideFiles = !claims.OK() || v.strays.Files > 0 || s.copied.mayHideFiles()
	if space := r.space.Load(); space != nil {
		s.space = *space
	}
	loopback := o.node.Network.Loopback()
	render := message.Text.String
	if o.node.NewRender != nil {
		render = o.node.NewRender()
	}
	s.setCounts(r, loopback.Table(), render)

	steps := o.unclaimedSteps(r, loopback.Table())
	waiting := steps.describe(s.Stats.Waiting)
	rejected := steps.describe(s.Stats.Rejected)
	token := o.ownToken(r)
	token.explainUnclaimed(waiting)
	explainMissingTable(waiting, o.node.Network.AwaitingTable())
	s.unclaimed = slices.Concat(rejected, waiting)
	if s.copied != nil {
		waiting = append(waiting, steps.describe(s.copied.leftOut())...)
	}
	s.Waiting = reportedUnclaimed(waiting)
	s.Rejected = reportedUnclaimed(rejected)
	for i, q := range s.Queues {
		q.Condition = queueCondition(q, loopback)
		s.Queues[i].Condition = token.explainQueue(q)
	}

	o.addIssues(&s, v, claims)
	s.Dead = s.Stats.Dead
	s.setQueues(render, r.links.WireBytes)
	return s
}

// addIssues sets the issues and the fetchers of an open outbox, and completes the conditions of its queues.
func (o *Outboxes) addIssues(s *Status, v view, claims spool.Condition) {
	r := v.role
	s.Issues = s.issues(claims) // their causes do not depend on the outbox
	for i, issue := range s.Issues {
		s.Issues[i].Condition = o.selectOutbox(r, issue.Condition)
	}
	for i, q := range s.Queues {
		s.Queues[i].Condition = o.selectOutbox(r, q.Condition)
	}
	if sample := r.fetchers.Load(); sample != nil && v.state != stateDraining {
		if v.state == stateAway { // another issue explains why nothing can be read
			sample = &fetcherSample{fetchers: sample.fetchers}
		}
		var issues []health.Issue
		s.Fetchers, issues = sample.describe(s.subject(), s.Path, intake.Readiness(r.cfg.Ready))
		s.Issues = append(s.Issues, issues...)
	}
	if s.copied != nil {
		s.Issues = append(r.copying.issues(*s), s.Issues...)
	}
	s.addFetchDead(int(r.fetchDead.Load()))
	if reason := r.sweepErr.Load(); reason != nil {
		s.Issues = append(s.Issues, s.subject().Issue("archive", spool.Stuck(spool.CodeDisk, "cannot remove expired files from the archive: "+*reason,
			fmt.Sprintf("check that user %s can remove files from %s and that its disk works", userdb.OwnName(), r.cfg.Archive))))
	}
	if diskguard.IsStalled(r.monitor) {
		s.Issues = slices.Insert(s.Issues, 0, diskguard.StallIssue(s.subject(), outboxPaths(r.cfg)))
	}
	if v.state != stateDraining {
		s.Issues = slices.Concat(o.Router.pauses.issues(s.subject()), v.strayIssues(r.cfg), s.Issues)
		for _, former := range o.dirs.views(stateWaiting) {
			if former.configuredPath == v.configuredPath {
				s.Issues = append(s.Issues, s.subject().Issue(former.formerKey, former.waitingCondition()))
			}
		}
	}
}

// selectOutbox adds --outbox to the steps of a remedy whose queue exists in another outbox too.
func (o *Outboxes) selectOutbox(r *role, c spool.Condition) spool.Condition {
	if c.Detail == nil {
		return c
	}
	c.SetRemedy("%s", c.RemedyText().MapSteps(func(step message.Command) message.Command {
		hasQueue := func(other *role) bool { return other != r && other.uploader.HasQueue(step.Queue()) }
		if step.Queue() == "" || !slices.ContainsFunc(o.dirs.roles(), hasQueue) {
			return step
		}
		return step.With("--outbox", message.Outbox(r.name))
	}))
	return c
}

func (o *Outboxes) ownToken(r *role) ownToken {
	t := ownToken{maySend: o.node.MaySend, rejection: o.node.Network.TokenRejection(), remedies: o.node.Remedies}
	if r.cfg.Managed {
		t.managedFor = string(r.cfg.Nexthop.Clusters()[0])
	}
	return t
}

func (o *Outboxes) unclaimedSteps(r *role, table fsm.Table) unclaimedSteps {
	s := unclaimedSteps{name: r.cfg.Name, path: cmp.Or(r.cfg.Copy, r.path()), isCopied: r.cfg.Copy != "", table: table, copying: r.copying}
	if cfg, _ := o.dirs.configured(r.cfg.Spool); !r.former && !cfg.Ordered { // a reload may have replaced the rules
		s.cluster = cmp.Or(cfg.Nexthop.Clusters()...)
	}
	return s
}

// pendingStatus reports a pending directory.
func (v *view) pendingStatus() Status {
	s := newStatus(v.cfg, v.cfg.Name, v.configuredPath)
	s.IsUnready = !v.awaitsCopiedDir()
	issue := diskguard.ErrorIssue(s.subject(), s.Path, v.cause, v.since)
	if diskguard.IsStalled(v.opening) {
		issue = diskguard.StallIssue(s.subject(), outboxPaths(v.cfg))
	}
	if v.awaitsCopiedDir() {
		issue = v.newPathIssue(s)
	}
	strays := v.strayIssues(v.cfg)
	if len(strays) > 0 && v.strays.Hidden { // spools shows only the first issue
		strays[0].SetReason("%s; also, %s", strays[0].ReasonText(), issue.ReasonText())
	}
	s.State = issue.Reason
	s.Issues = append(strays, issue)
	return s
}

// outboxPaths names the directories that an outbox uses.
func outboxPaths(c config.Uploader) string {
	return strings.TrimSuffix(c.Spool+" or "+c.Archive, " or ")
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
