package node

import (
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// report returns the inbox's entry for GET /v1/spools.
func (r *collectorRole) report() httpapi.Spool {
	st := r.inbox.Load().Stats()
	out := httpapi.Spool{
		Name: string(r.cfg.ID), Kind: httpapi.KindInbox, Path: r.cfg.Spool,
		Queued: st.Partials, InFlight: st.UnderWay, Dead: st.Dead, State: r.state(), Targets: []httpapi.Target{},
		Inbox: &httpapi.InboxCounts{
			Collector: string(r.cfg.ID), Cluster: string(r.cfg.Cluster), Address: r.listener.Addr().String(),
			Published: uint64(st.Published), Renamed: uint64(st.Renamed), Duplicates: uint64(st.Duplicates),
			SyncFailures: uint64(st.SyncFailures), RefusedConns: r.listener.Refused(),
		},
		Each: r.each.seen.Load(),
	}
	out.Notes = r.inbox.Load().Warnings()
	out.Inbox.LastFile = known(st.Last)
	if st.Unread.Files >= 0 {
		out.Inbox.Unread = &httpapi.Unread{Files: st.Unread.Files, Oldest: known(st.Oldest)}
	}
	if st.SizeBytes > 0 {
		out.Disk = &httpapi.Disk{FreeBytes: st.FreeBytes, SizeBytes: st.SizeBytes, ReserveBytes: st.ReserveBytes}
	}
	return out
}

// isStalled reports whether the disk of the inbox hangs. The status loop calls it every few seconds.
func (r *collectorRole) isStalled() bool {
	stalled := isStalled(&r.monitor)
	r.stalled.Store(stalled)
	return stalled
}

// state returns why the inbox has stopped, or "". A full or unwritable inbox keeps running.
func (r *collectorRole) state() string {
	if r.isStalled() {
		return errStalled.Error()
	}
	if err := r.inbox.Load().Err(); err != nil {
		reason, _ := explainSpoolError(r.cfg.Spool, err)
		return reason
	}
	return ""
}

// known converts a time for the API: UTC, or nil if it is zero.
func known(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// troubles returns everything that is wrong with an inbox. Entries in its dead/ directory are not
// a problem: they were never acknowledged, so their senders send them again.
func (r *collectorRole) troubles(s httpapi.Spool) []trouble {
	box, ts := r.inbox.Load(), r.blockers()
	if err := box.UploadErr(); err != nil {
		t := spoolTrouble(s, fmt.Errorf("uploads fail repeatedly: %w", err), r.started)
		t.cause = s.Name + ": uploads"
		ts = append(ts, t)
	}
	if st, now := box.Stats(), time.Now(); st.Behind(now) {
		ts = append(ts, readerTrouble(s, st.Unread, now))
	}
	return ts
}

// blockers returns the conditions under which an inbox accepts no file at all, the most specific first.
func (r *collectorRole) blockers() (ts []trouble) {
	s := httpapi.Spool{Name: string(r.cfg.ID), Kind: httpapi.KindInbox, Path: r.cfg.Spool}
	if r.isStalled() {
		return []trouble{stallTrouble(s, s.Path)}
	}
	box := r.inbox.Load()
	if err := box.Err(); err != nil {
		ts = append(ts, spoolTrouble(s, err, r.started))
	}
	add := func(cause, reason, remedy string) {
		ts = append(ts, trouble{kind: string(s.Kind), name: s.Name, cause: s.Name + ": " + cause,
			status: httpapi.StatusStuck, reason: reason, remedy: remedy})
	}
	if full := box.Stats().Full; full != "" {
		add("full", full, fmt.Sprintf("make room on the disk of %s, or lower `reserve` of this inbox and reload", s.Path))
	}
	if err := box.AccessErr(); err != nil {
		reason, remedy := explainSpoolError(s.Path, err)
		add("barred", reason, remedy)
	}
	return ts
}

// readerTrouble describes an inbox whose reader used to keep up, but has taken no file for an hour.
// The status is waiting, because the reader may be a scheduled job. The alert RelayInboxNotRead relies on it.
func readerTrouble(s httpapi.Spool, u inbox.Unread, now time.Time) trouble {
	since := u.Oldest.UTC().Format("2006-01-02 15:04 UTC")
	reason := fmt.Sprintf("%d files wait for their reader, the oldest since %s", u.Files, since)
	if u.Files == 1 {
		reason = "a file has waited for its reader since " + since
	}
	return trouble{
		kind: string(httpapi.KindInbox), name: s.Name, cause: s.Name + ": reader", status: httpapi.StatusWaiting, reason: reason,
		remedy: fmt.Sprintf("if it lasts, start or repair the program that takes files from %s", s.Path),
		since:  u.Oldest, files: u.Files, oldest: now.Sub(u.Oldest),
	}
}
