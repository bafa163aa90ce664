package sending

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file fills the branch of an outbox in the node's report. The JSON fields of that branch are documented.

// renderFunc words a text for the readers of this node's status.
type renderFunc = func(message.Text) string

// setCounts sets the figures of an open outbox, from its stats and its queues.
func (s *Status) setCounts(r *role, table fsm.Table, render renderFunc) {
	totals := r.uploader.Totals()
	s.InFlight = min(inFlight(s.Queues), s.Stats.Claimed) // one file may be in flight to several collectors
	s.Queued = s.Stats.Unclaimed + max(0, s.Stats.Claimed-s.InFlight)
	s.OldestS = secondsSince(s.Stats.Oldest)
	s.Retained = retainedOf(s.Queues, table, s.Stats.Claimed+s.Stats.Retained)
	s.Disk = httpapi.DiskOf(s.space.FreeBytes, s.space.SizeBytes, s.space.ReserveBytes)
	s.setCopy(s.copied)

	s.account = r.account(s.Queues, totals, s.Retained)
	s.Account = new(s.account.Account)
	s.Account.Counting = s.Account.Counting || s.mayHideFiles
	s.LeftOut = s.account.renderedReasons(render)
	s.TrafficBytes = s.account.TrafficBytes
	s.Stages = stagesOf(*s, r.uploader.NamedClusters(), table)
	s.FailedAt = failuresByStage(s.Queues, table)

	s.Outbox = &httpapi.OutboxCounts{
		SetAside:             totals.DeadLetters,
		Failures:             totals.Failures,
		PossibleDuplicates:   totals.PossibleDuplicates,
		Moved:                totals.Moved,
		HeldByRate:           r.rate != nil && r.rate.Delaying(),
		Swept:                r.swept.Load(),
		Times:                totals.Times,
		Superseded:           totals.Superseded,
		PreviousVersions:     s.Stats.Versions.Versions,
		PreviousVersionBytes: s.Stats.Versions.Bytes,
		SavedBytes:           totals.SavedBytes,
		Outcomes:             r.uploader.Outcomes(),
	}
	s.setNotes()
}

func (s *Status) setNotes() {
	s.Advice = slices.Clone(s.Stats.Fallbacks)
	if fault := s.Stats.Versions.Fault; fault != "" {
		s.Advice = append(s.Advice, fmt.Sprintf("cannot keep or remove previous versions (%s), so new versions may be sent whole; remove %s",
			fault, filepath.Join(s.Path, ".relay", "versions")))
	}
	if s.Stats.Versions.IsTooSmall {
		s.Advice = append(s.Advice, "some files were sent whole instead of as patches, because the cache of previous versions is too small; "+
			"raise previous_versions, or free space on this disk")
	}
	s.Notes = slices.Clone(s.Advice)
	if s.Outbox.HeldByRate {
		s.Notes = append(s.Notes, "limited by rate: "+rateText(int64(s.Config.Rate))+" for the whole outbox")
	}
}

// rateText formats a rate in the decimal units of the configuration.
func rateText(bytesPerSecond int64) string {
	if bytesPerSecond < 1e6 {
		return fmt.Sprintf("%g KB/s", float64(bytesPerSecond)/1e3)
	}
	return fmt.Sprintf("%g MB/s", float64(bytesPerSecond)/1e6)
}

// setOptions sets the options and clusters of a configured outbox. Its Config may have older rules, because a reload
// replaces them without reopening the outbox.
func (s *Status) setOptions(configured []config.Uploader) {
	i := slices.IndexFunc(configured, func(u config.Uploader) bool { return u.Spool == s.Config.Spool })
	if i < 0 {
		return
	}
	s.Options = configured[i].ChosenOptions()
	for _, cluster := range configured[i].Nexthop.Clusters() {
		s.Clusters = append(s.Clusters, string(cluster))
	}
}

// setQueues lists the queues that have a directory, and as targets the collectors that have files or may get some.
// wireBytes returns the traffic with an address.
func (s *Status) setQueues(render renderFunc, wireBytes func(string) uint64) {
	for _, q := range s.Queues {
		q.Retained = q.Retained.Explained(render(failedRemedy(q)), render(q.Holders.StandIns))
		hasFiles := q.Depth.Files+q.InFlight+q.Retained.Files > 0
		isInTable := q.State != delivery.StateGone
		mayGetFiles := q.Routed && isInTable
		if q.Collector != "" && (hasFiles || mayGetFiles) {
			t := reportedTarget(q)
			t.WireBytes = wireBytes(q.Address)
			t.Unprotected = render(q.Holders.Unprotected)
			s.Targets = append(s.Targets, t)
		}
		if isVisible(q) {
			s.Listed = append(s.Listed, reportedQueue(s.Name, q))
		}
	}
	slices.SortFunc(s.Targets, func(a, b httpapi.Target) int {
		return cmp.Or(httpapi.CompareNames(a.Collector, b.Collector), cmp.Compare(a.Cluster, b.Cluster))
	})
	slices.SortFunc(s.Listed, func(a, b httpapi.Queue) int { return httpapi.CompareNames(a.Queue, b.Queue) })
	for _, q := range s.Listed {
		if q.Collector == "" && q.Files > 0 {
			s.Pools = append(s.Pools, q)
		}
	}
}

// isVisible reports whether an operator should see a queue: it has a directory, and it has files or its collector is in
// the table.
func isVisible(q delivery.QueueStatus) bool {
	return q.HasDirectory && (q.State != delivery.StateGone || q.Depth.Files+q.Retained.Files > 0)
}

func reportedTarget(q delivery.QueueStatus) httpapi.Target {
	t := httpapi.Target{
		Collector:      string(q.Collector),
		Cluster:        string(q.Cluster),
		State:          string(q.State),
		Queued:         max(0, q.Depth.Files-q.InFlight),
		InFlight:       q.InFlight,
		OldestS:        secondsSince(q.Depth.Oldest),
		Delivered:      q.Totals.Delivered,
		DeliveredBytes: q.Totals.DeliveredBytes,
		Patched:        q.Totals.Patched,
		SavedBytes:     q.Totals.SavedBytes,
		Superseded:     q.Totals.Superseded,
		Processed:      q.Totals.Processed,
		Discarded:      q.Totals.Discarded,
		Limit:          q.Limit,
		AtLeastOnce:    q.AtLeastOnce,
		Ordered:        q.Ordered,
		BlockedBy:      q.BlockedBy,
		Retained:       q.Retained,
	}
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

func reportedQueue(outbox string, q delivery.QueueStatus) httpapi.Queue {
	out := httpapi.Queue{
		Spool:     outbox,
		Queue:     q.Name,
		Cluster:   string(q.Cluster),
		Collector: string(q.Collector),
		Files:     q.Depth.Files,
		AtLeast:   q.Depth.AtLeast,
		OldestS:   secondsSince(q.Depth.Oldest),
		LateS:     new(q.Late.Seconds()),
		Ordered:   q.Ordered,
		BlockedBy: q.BlockedBy,
		Retained:  q.Retained,
	}
	out.SetCondition(q.Condition)
	return out
}

func reportedUnclaimed(all []Unclaimed) (waiting []httpapi.Waiting) {
	for _, u := range all {
		w := httpapi.Waiting{Files: u.Files, Sample: u.Sample, LeftOut: u.IsLeftOut()}
		w.SetCondition(u.Condition)
		waiting = append(waiting, w)
	}
	return waiting
}

// setCopy describes the copied directory, if the outbox has one.
func (s *Status) setCopy(c *CopyStatus) {
	if s.Config.Copy == "" || c == nil {
		return
	}
	s.Copy = &httpapi.Copy{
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

func reportedFetcher(f fetch.Fetcher, worst spool.Condition) httpapi.Fetcher {
	out := httpapi.Fetcher{Source: f.Source, Running: f.IsRunning, Failed: f.Failed.Count, NotReady: f.NotReady.Count}
	if !f.LastRound.IsZero() {
		out.LastRound = new(f.LastRound.UTC())
	}
	if f.Blocked.Reason != "" {
		out.Cause = cmp.Or(string(f.Blocked.Cause), "local")
	}
	if f.IsMissing() {
		out.Cause = "stopped"
	}
	out.SetCondition(worst)
	return out
}

// secondsSince returns 0 for a time that is zero or in the future.
func secondsSince(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return max(0, time.Since(t).Seconds())
}
