package receiving

import (
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// This file fills the branch of an inbox in the node's report. The JSON fields of that branch are documented.

func (r *role) reported(st inbox.Stats, consumer EachStatus) httpapi.Spool {
	return httpapi.Spool{
		Name:     string(r.cfg.ID),
		Kind:     httpapi.KindInbox,
		Path:     r.cfg.Spool,
		State:    r.stopReason(),
		Options:  r.cfg.ChosenOptions(),
		Queued:   st.Partials,
		InFlight: st.InFlight,
		Dead:     st.Dead,
		Targets:  []httpapi.Target{},
		Disk:     httpapi.DiskOf(st.FreeBytes, st.SizeBytes, st.ReserveBytes),
		Inbox:    r.reportedCounts(st),
		Each:     consumer.reportedCounts(),
		Work:     consumer.reportedWork(),
	}
}

func (r *role) reportedCounts(st inbox.Stats) *httpapi.InboxCounts {
	counts := &httpapi.InboxCounts{
		Collector:    string(r.cfg.ID),
		Cluster:      string(r.cfg.Cluster),
		Address:      r.server.Addr(),
		LastFile:     timeOf(st.Last),
		Published:    uint64(st.Published),
		Renamed:      uint64(st.Renamed),
		Duplicates:   uint64(st.Duplicates),
		SyncFailures: uint64(st.SyncFailures),
		Worker:       r.cfg.Worker,
		HeldResults:  st.Incomplete.Results,
		RenamedResults: httpapi.RenamedResults{
			Files:       uint64(st.RenamedResults),
			PublishedAs: st.LastRenamed.PublishedAs,
			Input:       st.LastRenamed.Input,
		},
	}
	if r.listener != nil {
		counts.RefusedConns = r.listener.Refused()
	}
	if r.cfg.Acknowledge == config.AcknowledgeProcessed {
		counts.Acknowledge = string(r.cfg.Acknowledge)
		counts.Unprotected = r.retention.unprotected()
	}
	if st.Unread.Files >= 0 {
		counts.Unread = &httpapi.Unread{Files: st.Unread.Files, Oldest: timeOf(st.Oldest)}
	}
	return counts
}

func (s EachStatus) reportedCounts() *httpapi.EachCounts {
	backlog, since := s.Backlog()
	counts := &httpapi.EachCounts{
		Dead:      s.Dead,
		Left:      s.Waiting,
		Leftovers: s.Leftovers,
		Blocked:   s.Blocker.Reason,
		Remedy:    s.Blocker.Remedy,
		Cause:     string(s.Blocker.Cause),
		HeldBack:  s.Order.Dead.Files + s.Order.Retrying.Files,
		Retrying:  s.Retries.Files,
		Backlog:   backlog,
		BacklogS:  secondsSince(since),
	}
	if s.Err != nil {
		counts.Unreadable = s.Err.Error()
	}
	return counts
}

// reportedWork returns nil for an inbox without a worker.
func (s EachStatus) reportedWork() *httpapi.Work {
	w := s.Work
	if w.State == "" {
		return nil
	}
	out := &httpapi.Work{
		Files:     w.Files,
		OldestS:   secondsSince(w.Oldest),
		State:     w.State,
		Urgent:    w.IsUrgent,
		FilesPerS: w.FilesPerS,
		Dropped:   s.Serving.Dropped,
		Program:   s.Serving.Program,
	}
	if s.Serving.IsRunning {
		out.Running = min(s.Activity.Tasks, w.Files)
		out.Slots = s.Serving.Slots
	}
	return out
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
