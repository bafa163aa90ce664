package view

import (
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file formats a spool.Condition for status, spools and queue ls.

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
