package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// TraceSummary says which collectors have a file. It comes from the sender's queues and history, and counts
// all collectors even if the trace omits some of their steps.
type TraceSummary struct {
	Name      string    `json:"name"`
	ID        string    `json:"id"`
	Taken     time.Time `json:"taken"`             // when the outbox claimed the file
	Earlier   bool      `json:"earlier,omitempty"` // the trace also has earlier files with that name
	Delivered int       `json:"delivered"`         // collectors that have acknowledged the file
	// Missing lists the other collectors, sorted by name.
	Missing []Recipient `json:"missing,omitempty"`
	// Processed counts the collectors in Delivered whose consumers are known to have finished with the file.
	Processed int `json:"processed,omitempty"`
	// Unprocessed lists the other collectors in Delivered that have `acknowledge: processed`, sorted by name.
	Unprocessed []Recipient `json:"unprocessed,omitempty"`
	// Partial reports that collectors may be uncounted, because the sender's history does not cover the
	// whole time since Taken or the search did not finish.
	Partial bool `json:"partial,omitempty"`
}

// Recipient is a collector that lacks a file, or whose consumer has not processed it.
type Recipient struct {
	Queue string `json:"queue"`
	// Name is the collector's node. It is the collector's name if the file goes to several clusters or twice
	// to that node, and the queue if the node's name is unknown. It is "any inbox of CLUSTER" until an inbox is chosen.
	Name string `json:"name,omitempty"`
	// Step is waiting, set-aside, removed or vanished in Missing, and retained, failed or discarded in Unprocessed.
	Step   string `json:"step"`
	Reason string `json:"reason,omitempty"` // why the file has failed or waits, such as "exit code 65" or "revoked"
	// SilentSince is the last contact of a silent site.
	SilentSince *time.Time `json:"silent_since,omitempty"`
}

// Total returns the number of collectors that the file is addressed to.
func (s TraceSummary) Total() int { return s.Delivered + len(s.Missing) }

// Text returns a sentence such as "delivered to 3 of 5; waiting for shop-2 (silent for 3 h) and shop-5".
// Each of its lists names at most limit collectors.
func (s TraceSummary) Text(now time.Time, limit int) string {
	text := fmt.Sprintf("delivered to %d of %d", s.Delivered, s.Total())
	if s.Processed > 0 {
		text += fmt.Sprintf("; processed at %d", s.Processed)
	}
	for _, group := range []struct{ step, phrase string }{
		{StepWaiting, "waiting for"}, {StepSetAside, "a dead letter for"}, {StepRemoved, "dropped for"}, {StepVanished, "lost for"},
		{StepFailed, "failed at"}, {StepDiscarded, "discarded at"}, {StepRetained, "not yet processed at"},
	} {
		var names []string
		for _, r := range slices.Concat(s.Missing, s.Unprocessed) {
			if r.Step == group.step {
				names = append(names, r.text(now))
			}
		}
		if len(names) > limit {
			names = append(names[:limit], fmt.Sprintf("%d more", len(names)-limit))
		}
		if last := len(names) - 1; last > 0 {
			text += "; " + group.phrase + " " + strings.Join(names[:last], ", ") + " and " + names[last]
		} else if last == 0 {
			text += "; " + group.phrase + " " + names[0]
		}
	}
	if s.Partial {
		text += "; the sender's records are incomplete, so there may be more inboxes"
	}
	return text
}

func (r Recipient) text(now time.Time) string {
	name := cmp.Or(r.Name, r.Queue)
	if r.Reason != "" {
		return name + " (" + r.Reason + ")"
	}
	if r.SilentSince == nil {
		return name
	}
	silence := max(0, now.Sub(*r.SilentSince))
	unit, symbol := time.Second, "s"
	switch {
	case silence >= 48*time.Hour:
		unit = 24 * time.Hour
		symbol = "d"
	case silence >= time.Hour:
		unit = time.Hour
		symbol = "h"
	case silence >= time.Minute:
		unit = time.Minute
		symbol = "min"
	}
	return fmt.Sprintf("%s (silent for %d %s)", name, int64(silence/unit), symbol)
}
