package httpapi

import (
	"errors"
	"slices"
)

// Jobs counts the files of an [Account] by their outcomes. A file that an operator has discarded is in no count.
type Jobs struct {
	Done   int `json:"done"`   // files that are processed, or delivered to an inbox that reports no outcomes
	ToGo   int `json:"to_go"`  // files that are unsent, wait at an inbox or are running
	Failed int `json:"failed"` // files that have failed at the sender or at their consumers
	// PerS is how many files end each second, over the last 30 seconds or the last 20 changes. It is omitted while unknown.
	PerS  float64 `json:"per_s,omitempty"`
	LeftS float64 `json:"left_s,omitempty"` // the time that the files to go need at that rate
}

// Files returns the sum of the counts.
func (j Jobs) Files() int { return j.Done + j.ToGo + j.Failed }

// SiteJobs returns the jobs of a site's outbox. A report has no room for them, so they follow from its retained files, and
// have no rate.
func SiteJobs(a Account, r Retained) Jobs {
	if r.Files == 0 {
		return Jobs{}
	}
	retained := min(r.Files, a.Delivered)
	failed := min(r.Failed, retained)
	return Jobs{Done: a.Delivered - retained, ToGo: a.ToGo + retained - failed, Failed: a.Failed + failed}
}

// WaitedProcessing is what a wait for processed files adds to the state of a directory.
type WaitedProcessing struct {
	// Unsupported says why the directory learns no outcomes at all. It then fails, unless the request has named no
	// directories and another directory learns outcomes.
	Unsupported string `json:"unsupported,omitempty"`
	// Unreporting names up to 20 inboxes that report no outcomes. Their files count once they are delivered.
	Unreporting []string  `json:"unreporting,omitempty"`
	Held        *HeldFile `json:"held,omitempty"` // one such file, while no file finishes
}

// HeldFile is a file whose command has succeeded, and whose result has not passed the next stage of a chain.
type HeldFile struct {
	Name   string  `json:"name"`
	Inbox  string  `json:"inbox"`  // names the inbox that has processed the file
	HeldS  float64 `json:"held_s"` // the age of the result in seconds
	Remedy string  `json:"remedy"`
}

// checkProcessed is like checkVerified for a wait for processed files.
func checkProcessed(state Waited, err error) error {
	isFollowed := func(d WaitedDirectory) bool { return d.Processing != nil }
	isPlainSuccess := err == nil && state.Outcome() == WaitDelivered && !slices.ContainsFunc(state.Directories, isFollowed)
	if isPlainSuccess || errors.Is(err, ErrBadBody) {
		return Problemf(ErrNotFound, "the node cannot wait for processed files; that needs version 0.11.0 or later")
	}
	return err
}
