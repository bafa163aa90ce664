package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file formats the state of outboxes, queues and inboxes for status, spools, queue ls and sites: their order, their
// conditions, and their retained and unprotected files.

// InDisplayOrder returns the named inboxes last, sorted by name. The other spools keep their order.
func InDisplayOrder(spools []httpapi.Spool) []httpapi.Spool {
	return slices.SortedStableFunc(slices.Values(spools), func(a, b httpapi.Spool) int {
		return httpapi.CompareNames(a.CollectorName, b.CollectorName)
	})
}

// Oldest formats the age in seconds of the oldest of some files, or returns "-" if there is none.
func Oldest(files int, s float64) string {
	if files == 0 || s <= 0 {
		return "-"
	}
	return console.Age(console.Seconds(s))
}

// ConditionText formats a condition as "status: reason". It omits the state of a paused queue, whose
// reason describes the pause, as in "paused by ops".
func ConditionText(c spool.Condition) string {
	switch {
	case c.Reason == "":
		return string(c.Status)
	case c.Status == httpapi.TargetPaused:
		return c.Reason
	}
	return string(c.Status) + ": " + c.Reason
}

// ConditionTextWithAge formats a condition as "status for 3m12s: reason".
func ConditionTextWithAge(c spool.Condition) string {
	text := string(c.Status)
	if !c.Since.IsZero() {
		text += " for " + console.Age(time.Since(c.Since))
	}
	if c.Reason != "" {
		text += ": " + c.Reason
	}
	return text
}

// AddRemedy adds a row with the remedy, if there is one, in the table's last column.
func AddRemedy(t *console.Table, remedy string) {
	if remedy != "" {
		t.AddNote("remedy: " + remedy)
	}
}

// retainedText returns a text such as "120 retained: 118 waiting or running, 2 failed, oldest 4m".
func retainedText(r httpapi.Retained) string {
	return fmt.Sprintf("%d retained: %d waiting or running, %d failed, oldest %s", r.Files, r.Unfinished(), r.Failed,
		console.Age(console.Seconds(r.OldestS)))
}

// AndRetained returns retainedText as a further clause, or "" if there are no retained files.
func AndRetained(r httpapi.Retained) string {
	if r.Files == 0 {
		return ""
	}
	return "; " + retainedText(r)
}

// AddRetained adds rows about the retained files below the row of a queue, if there are such files.
func AddRetained(t *console.Table, r httpapi.Retained) {
	if r.Files == 0 {
		return
	}
	text := retainedText(r)
	if r.FailedName != "" {
		text += fmt.Sprintf(" (%s)", strings.TrimSuffix(r.FailedName+": "+r.FailedReason, ": "))
	}
	if r.AtStandIns > 0 {
		text += fmt.Sprintf("; %d %s to %s", r.AtStandIns, StandInVerb(r), r.StandIns)
	}
	t.AddNote(text)
	AddRemedy(t, r.Remedy)
}

// StandInVerb says how retained files have reached an inbox to which their queue does not belong.
func StandInVerb(r httpapi.Retained) string {
	if r.AtWorkers {
		return "moved"
	}
	return "failed over"
}

// AddUnprotected adds a row about the files of an inbox that no sender retains, if there are such files.
func AddUnprotected(t *console.Table, u httpapi.Unprotected) {
	if u.Files == 0 {
		return
	}
	text := "unprotected: " + console.Count(u.Files, "file", "files") + " came from senders that retain nothing"
	if len(u.Senders) > 0 {
		text += ", such as " + strings.Join(u.Senders, ", ")
	}
	t.AddNote(text + " (curl, and send that does not wait)")
}
