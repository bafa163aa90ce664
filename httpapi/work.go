package httpapi

import (
	"cmp"
	"time"
)

// WorkState says how the consumer of an inbox keeps up.
type WorkState string

// The states of a consumer.
const (
	WorkOK      WorkState = "ok"      // its files are recent, or it has none
	WorkBehind  WorkState = "behind"  // it works, but a file has been unread for 30 s
	WorkFailing WorkState = "failing" // files wait because it is blocked, hangs or has failed them
	WorkStopped WorkState = "stopped" // 'each' is not running, or another consumer has stopped taking files
)

// Work counts the unfinished files of an inbox that 'bucket-relay each' serves, or that has the option worker. The
// values are a few seconds old, or up to a minute for 100,000 files or more.
type Work struct {
	Files   int       `json:"files"`              // unread, running or due for a retry; dead letters do not count
	OldestS float64   `json:"oldest_s,omitempty"` // seconds since the oldest of these files arrived
	State   WorkState `json:"state"`              // ok, behind, failing or stopped
	// Urgent is set if the age of the files raises alarms: the inbox has the option worker, or 'each' is blocked, hangs
	// or has stopped unexpectedly. Otherwise the files may be meant to wait, as for a scheduled run.
	Urgent bool `json:"urgent,omitempty"`
	// FilesPerS is the number of files that were finished per second, over the last minute.
	FilesPerS float64 `json:"files_per_s,omitempty"`
	// Running is how many of the files are running, and Slots is the most that can. A site reports neither to the members.
	Running int `json:"running,omitempty"`
	Slots   int `json:"slots,omitempty"`
	// Program is the name of the command's program, without its directory and its arguments.
	Program string `json:"program,omitempty"`
	// Outbox is the name of the outbox of the same node that 'each' publishes in, if there is one.
	Outbox string `json:"outbox,omitempty"`
	// Dropped counts the files whose command has succeeded without output, since 'each' began to serve the inbox. A site
	// does not report it to the members.
	Dropped int64 `json:"dropped,omitempty"`
}

// KnowsRunning reports whether Running is known. It is not for a consumer other than 'each', or in the report of a site.
func (w Work) KnowsRunning() bool { return w.Slots > 0 || w.State == WorkStopped || w.Files == 0 }

// InboxWork is the [Work] of one inbox in a network.
type InboxWork struct {
	Node  string `json:"node"`  // the name of the member or site
	Inbox string `json:"inbox"` // the name of the inbox, or else its id
	Work
}

// UnfinishedOf returns the work of each inbox of a node that has unfinished files.
func UnfinishedOf(node string, spools []Spool) (all []InboxWork) {
	for _, s := range spools {
		if s.Work != nil && s.Work.Files > 0 {
			all = append(all, InboxWork{Node: node, Inbox: cmp.Or(s.CollectorName, s.Name), Work: *s.Work})
		}
	}
	return all
}

// After returns a copy that has aged by the given time, or nil for nil.
func (w *Work) After(elapsed time.Duration) *Work {
	if w == nil {
		return nil
	}
	aged := *w
	if aged.Files > 0 {
		aged.OldestS += max(0, elapsed.Seconds())
	}
	return &aged
}

// bounded returns a copy that is within the limits of a [SiteReport], or nil for nil.
func (w *Work) bounded() *Work {
	if w == nil {
		return nil
	}
	return &Work{
		Files:     min(max(w.Files, 0), maxSiteFiles),
		OldestS:   min(max(w.OldestS, 0), maxSiteAgeS),
		State:     WorkState(boundedText(string(w.State), maxSiteName)),
		FilesPerS: min(max(w.FilesPerS, 0), maxSiteFiles),
		Outbox:    boundedText(w.Outbox, maxSiteName),
		Program:   boundedText(w.Program, maxSiteName),
		Urgent:    w.Urgent,
	}
}
