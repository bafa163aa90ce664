package status

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
)

// outboxSpool returns an outbox's entry in GET /v1/spools. worst is its worst issue.
func outboxSpool(view display.View, s sending.Status, worst health.Issue) httpapi.Spool {
	out := httpapi.Spool{
		Name:     s.Name,
		Kind:     httpapi.KindOutbox,
		Path:     s.Path,
		State:    s.Stopped,
		Queued:   s.Queued,
		InFlight: s.InFlight,
		Dead:     s.Stats.Dead,
		OldestS:  secondsSince(s.Stats.Oldest),
		Targets:  targetsOf(view, s),
		Pools:    unassignedQueuesOf(view, s),
		Waiting:  waitingOf(s.Waiting),
		Rejected: waitingOf(s.Rejected),
		Copy:     copyOf(s),
		Fetchers: fetchersOf(s.Fetchers),
		Notes:    outboxNotes(s),
		Disk:     diskOf(s.Space),
		Retained: httpapi.Retained{
			Files:   s.Retained.Files,
			Bytes:   s.Retained.Bytes,
			OldestS: secondsSince(s.Retained.Oldest),
			Failed:  s.Retained.Failed,
		},
	}
	if a := s.Account; a != nil {
		out.Account = &a.Account
		out.LeftOut = a.RenderedReasons(view.Text)
	}
	setIssue(&out, worst)
	out.Closed = s.Closed
	if s.Pending || s.Closed {
		return out
	}
	out.Outbox = &httpapi.OutboxCounts{
		SetAside:             s.Totals.DeadLetters,
		Failures:             s.Totals.Failures,
		PossibleDuplicates:   s.Totals.PossibleDuplicates,
		Moved:                s.Totals.Moved,
		HeldByRate:           s.Throttled,
		Swept:                s.Swept,
		Times:                s.Totals.Times,
		Superseded:           s.Totals.Superseded,
		PreviousVersions:     s.Stats.Versions.Versions,
		PreviousVersionBytes: s.Stats.Versions.Bytes,
		SavedBytes:           s.Totals.SavedBytes,
	}
	out.Stages = s.Stages
	out.Outbox.Outcomes = outcomesOf(s.Outcomes)
	if s.Throttled {
		out.Notes = append(out.Notes, "limited by rate: "+rateText(int64(s.Config.Rate))+" for the whole outbox")
	}
	return out
}

func outcomesOf(all map[fsm.ClusterName]delivery.Outcomes) map[string]httpapi.Outcomes {
	if len(all) == 0 {
		return nil
	}
	out := make(map[string]httpapi.Outcomes, len(all))
	for cluster, ended := range all {
		out[string(cluster)] = httpapi.Outcomes(ended)
	}
	return out
}

// setOptions adds the options and clusters of a configured outbox. Its status may have older rules, because a reload
// replaces them without reopening the outbox.
func setOptions(out *httpapi.Spool, s sending.Status, configured []config.Uploader) {
	i := slices.IndexFunc(configured, func(u config.Uploader) bool { return u.Spool == s.Config.Spool })
	if i < 0 {
		return
	}
	out.Options = configured[i].ChosenOptions()
	for _, cluster := range configured[i].Nexthop.Clusters() {
		out.Clusters = append(out.Clusters, string(cluster))
	}
}

// rateText formats a rate in the decimal units of the configuration.
func rateText(bytesPerSecond int64) string {
	if bytesPerSecond < 1e6 {
		return fmt.Sprintf("%g KB/s", float64(bytesPerSecond)/1e3)
	}
	return fmt.Sprintf("%g MB/s", float64(bytesPerSecond)/1e6)
}

// targetsOf lists the collectors that the rules can select or that have queued or retained files. The result is
// never nil.
func targetsOf(view display.View, s sending.Status) []httpapi.Target {
	targets := []httpapi.Target{}
	for _, q := range s.Queues {
		hasFiles := q.Depth.Files > 0 || q.InFlight > 0 || q.Retained.Files > 0
		mayGetFiles := q.Routed && q.State != delivery.StateGone
		if q.Collector != "" && (hasFiles || mayGetFiles) {
			targets = append(targets, targetOf(view, q, s.WireBytes[q.Name]))
		}
	}
	slices.SortFunc(targets, func(a, b httpapi.Target) int {
		return cmp.Or(httpapi.CompareNames(a.Collector, b.Collector), cmp.Compare(a.Cluster, b.Cluster))
	})
	return targets
}

func targetOf(view display.View, q delivery.QueueStatus, wireBytes uint64) httpapi.Target {
	t := httpapi.Target{
		Collector:      string(q.Collector),
		Cluster:        string(q.Cluster),
		State:          string(q.State),
		Queued:         max(0, q.Depth.Files-q.InFlight),
		InFlight:       q.InFlight,
		OldestS:        secondsSince(q.Depth.Oldest),
		Delivered:      q.Totals.Delivered,
		DeliveredBytes: q.Totals.DeliveredBytes,
		WireBytes:      wireBytes,
		Limit:          q.Limit,
		AtLeastOnce:    q.AtLeastOnce,
	}
	t.Patched = q.Totals.Patched
	t.SavedBytes = q.Totals.SavedBytes
	t.Superseded = q.Totals.Superseded
	t.Ordered = q.Ordered
	t.BlockedBy = q.BlockedBy
	t.Retained = retainedOf(view, q)
	t.Processed = q.Retained.Processed
	t.Discarded = q.Retained.Discarded
	t.Unprotected = view.Text(q.Retained.Unprotected)
	c := q.Condition
	switch wait := time.Until(q.NextAttempt); {
	case q.State == delivery.StateBackoff && wait >= time.Second:
		c.SetReason("%s; retrying in %s", c.ReasonText(), wait.Round(time.Second))
	case q.State == delivery.StateDraining && (q.Retained.Files == 0 || q.Condition.OK()):
		c.SetReason("receives no new files")
	}
	t.SetCondition(c)
	return t
}

func retainedOf(view display.View, q delivery.QueueStatus) httpapi.Retained {
	r := q.Retained
	if r.Files == 0 {
		return httpapi.Retained{}
	}
	return httpapi.Retained{
		Files:        r.Files,
		Bytes:        r.Bytes,
		OldestS:      secondsSince(r.Oldest),
		Failed:       r.Failed,
		FailedName:   r.FailedName,
		FailedReason: r.FailedReason,
		Remedy:       view.Text(sending.FailedRemedy(q)),
		AtStandIns:   r.AtStandIns,
		StandIns:     view.Text(r.StandIns),
		AtWorkers:    r.AtWorkers,
	}
}

// queuesOf returns an outbox's entries in GET /v1/queues, sorted by name.
func queuesOf(view display.View, s sending.Status) (queues []httpapi.Queue) {
	for _, q := range s.Queues {
		if !sending.Exists(q) {
			continue
		}
		out := httpapi.Queue{
			Spool:     s.Name,
			Queue:     q.Name,
			Cluster:   string(q.Cluster),
			Collector: string(q.Collector),
			Files:     q.Depth.Files,
			AtLeast:   q.Depth.AtLeast,
			OldestS:   secondsSince(q.Depth.Oldest),
			LateS:     new(q.Late.Seconds()),
		}
		out.Ordered = q.Ordered
		out.BlockedBy = q.BlockedBy
		out.Retained = retainedOf(view, q)
		out.SetCondition(q.Condition)
		queues = append(queues, out)
	}
	slices.SortFunc(queues, func(a, b httpapi.Queue) int { return httpapi.CompareNames(a.Queue, b.Queue) })
	return queues
}

// unassignedQueuesOf returns the unassigned queues that hold files. Their files may go to any collector
// of a cluster, so targetsOf, which lists collectors, does not cover them.
func unassignedQueuesOf(view display.View, s sending.Status) []httpapi.Queue {
	isAssignedOrEmpty := func(q httpapi.Queue) bool { return q.Collector != "" || q.Files == 0 }
	if queues := slices.DeleteFunc(queuesOf(view, s), isAssignedOrEmpty); len(queues) > 0 {
		return queues
	}
	return nil
}

func waitingOf(all []sending.Unclaimed) (waiting []httpapi.Waiting) {
	for _, u := range all {
		w := httpapi.Waiting{Files: u.Files, Sample: u.Sample, LeftOut: u.IsLeftOut()}
		w.SetCondition(u.Condition)
		waiting = append(waiting, w)
	}
	return waiting
}

func copyOf(s sending.Status) *httpapi.Copy {
	if s.Config.Copy == "" {
		return nil
	}
	c := cmp.Or(s.Copy, &sending.CopyStatus{})
	return &httpapi.Copy{
		Path:         s.Config.Copy,
		Files:        c.Recorded,
		Backlog:      c.Backlog.Files,
		BacklogBytes: c.Backlog.Bytes,
		Scanning:     !c.IsUpToDate,
		BufferFull:   c.IsBufferFull(),
		Restless:     c.Restless.N,
		Missed:       c.Missed.N,
		Unsent:       c.Unsent,
		Dropped:      c.DroppedFiles(),
		Unanswered:   c.Unanswered,
	}
}

func fetchersOf(all []sending.FetcherStatus) (fetchers []httpapi.Fetcher) {
	for _, f := range all {
		out := httpapi.Fetcher{
			Source:    f.Source,
			Running:   f.IsRunning,
			LastRound: timeOf(f.LastRound),
			Failed:    f.Failed.Count,
			NotReady:  f.NotReady.Count,
		}
		if f.Blocked.Reason != "" {
			out.Cause = cmp.Or(string(f.Blocked.Cause), "local")
		}
		if f.IsMissing() {
			out.Cause = "stopped"
		}
		out.SetCondition(f.Condition)
		fetchers = append(fetchers, out)
	}
	return fetchers
}

// inboxSpool returns an inbox's entry in GET /v1/spools. worst is its worst issue.
func inboxSpool(s receiving.Status, worst health.Issue) httpapi.Spool {
	c, st := s.Collector, s.Stats
	out := httpapi.Spool{
		Name:     string(c.ID),
		Kind:     httpapi.KindInbox,
		Path:     c.Spool,
		State:    s.Stopped,
		Options:  c.ChosenOptions(),
		Queued:   st.Partials,
		InFlight: st.InFlight,
		Dead:     st.Dead,
		Targets:  []httpapi.Target{},
		Notes:    s.Warnings,
		Disk:     diskOf(diskguard.Space{FreeBytes: st.FreeBytes, SizeBytes: st.SizeBytes, ReserveBytes: st.ReserveBytes}),
		Inbox: &httpapi.InboxCounts{
			Collector:    string(c.ID),
			Cluster:      string(c.Cluster),
			Address:      s.Address,
			LastFile:     timeOf(st.Last),
			Published:    uint64(st.Published),
			Renamed:      uint64(st.Renamed),
			Duplicates:   uint64(st.Duplicates),
			SyncFailures: uint64(st.SyncFailures),
			RefusedConns: s.RefusedConns,
			Worker:       c.Worker,
			HeldResults:  st.Incomplete.Results,
			RenamedResults: httpapi.RenamedResults{
				Files:       uint64(st.RenamedResults),
				PublishedAs: st.LastRenamed.PublishedAs,
				Input:       st.LastRenamed.Input,
			},
		},
		Each: &httpapi.EachCounts{
			Dead:      s.Each.Dead,
			Left:      s.Each.Waiting,
			Leftovers: s.Each.Leftovers,
			Blocked:   s.Each.Blocker.Reason,
			Remedy:    s.Each.Blocker.Remedy,
			Cause:     string(s.Each.Blocker.Cause),
			HeldBack:  s.Each.Order.Dead.Files + s.Each.Order.Retrying.Files,
			Retrying:  s.Each.Retries.Files,
		},
	}
	setIssue(&out, worst)
	if c.Acknowledge == config.AcknowledgeProcessed {
		out.Inbox.Acknowledge = string(c.Acknowledge)
		out.Inbox.Unprotected = httpapi.Unprotected(s.Unprotected)
	}
	if st.Unread.Files >= 0 {
		out.Inbox.Unread = &httpapi.Unread{Files: st.Unread.Files, Oldest: timeOf(st.Oldest)}
	}
	backlog, since := s.Each.Backlog()
	out.Each.Backlog = backlog
	out.Each.BacklogS = secondsSince(since)
	if s.Each.Err != nil {
		out.Each.Unreadable = s.Each.Err.Error()
	}
	return out
}

// workOf returns nil for an inbox without a worker.
func workOf(s receiving.EachStatus, outboxes []sending.Status) *httpapi.Work {
	w := s.Work
	if w.State == "" {
		return nil
	}
	out := &httpapi.Work{Files: w.Files, OldestS: secondsSince(w.Oldest), State: w.State, Urgent: w.IsUrgent, FilesPerS: w.FilesPerS}
	out.Dropped = s.Serving.Dropped
	for _, o := range outboxes {
		dir := cmp.Or(o.Config.Copy, o.Path)
		if isWithin(s.Serving.Out, dir) || isWithin(s.Serving.RealOut, dir) {
			out.Outbox = o.Name
			break
		}
	}
	return out
}

func isWithin(path, dir string) bool {
	below, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(below)
}

// closedInboxSpool returns the entry of an inbox whose collector has not been opened. It has no counts.
func closedInboxSpool(id fsm.CollectorID, path string, why health.Issue) httpapi.Spool {
	out := httpapi.Spool{Name: string(id), Kind: httpapi.KindInbox, Path: path, State: why.Reason, Targets: []httpapi.Target{}}
	setIssue(&out, why)
	return out
}

func setIssue(out *httpapi.Spool, worst health.Issue) {
	out.SetCondition(worst.ForSpool())
	out.Source = string(worst.Kind)
}

func namePauses(view display.View, pauses []httpapi.Pause) {
	for i, p := range pauses {
		pauses[i].CollectorName = p.CollectorNameIn(view.Names())
	}
}

// setListeners adds the unencrypted requests and the HTTPS certificate to a node's status.
func setListeners(st *httpapi.Status, guard *keyring.Guard) {
	total, clients := guard.Plain()
	st.PlainRequests = &total
	if ring := guard.Ring(); ring != nil {
		st.Keys = ring.Names()
	}
	for _, c := range clients {
		st.PlainClients = append(st.PlainClients, httpapi.PlainClient{Address: c.Address, Requests: c.Requests, Last: c.Last.UTC()})
	}
	if own := guard.Certificate(); own != nil {
		st.HTTPS = &httpapi.Certificate{Names: config.CertificateNames(own.Leaf), Expires: own.Leaf.NotAfter.UTC()}
	}
}

// diskOf returns nil if the space is unknown.
func diskOf(s diskguard.Space) *httpapi.Disk {
	if s.SizeBytes <= 0 {
		return nil
	}
	return &httpapi.Disk{FreeBytes: s.FreeBytes, SizeBytes: s.SizeBytes, ReserveBytes: s.ReserveBytes}
}

// secondsSince returns 0 for a time that is zero or in the future.
func secondsSince(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return max(0, time.Since(t).Seconds())
}

// timeOf returns t in UTC, or nil if it is zero.
func timeOf(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return new(t.UTC())
}
