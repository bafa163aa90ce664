package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Work describes the consumer of an inbox, as in "behind: 2 running, 60 waiting, the oldest for 3m, 30 done per minute".
func Work(w httpapi.Work) string {
	text := fmt.Sprintf("%s: %d running, %d waiting", w.State, w.Running, w.Files-w.Running)
	if !w.KnowsRunning() {
		text = fmt.Sprintf("%s: %d waiting or running", w.State, w.Files)
	}
	if w.OldestS > 0 {
		text += ", the oldest for " + console.Age(console.Seconds(w.OldestS))
	}
	if w.FilesPerS > 0 && w.State != httpapi.WorkStopped {
		text += fmt.Sprintf(", %.0f done per minute", 60*w.FilesPerS)
	}
	if w.Dropped > 0 {
		text += ", " + console.Count(int(w.Dropped), "file", "files") + " dropped without output"
	}
	return text
}

// InboxWork describes an inbox and its consumer, as in "n2: the consumer of inbox work is behind: 2 running, 60 waiting".
func InboxWork(w httpapi.InboxWork) string {
	return w.Node + ": the consumer of inbox " + w.Inbox + " is " + Work(w.Work)
}

// DelayedWorkLines returns a line for each consumer that is not ok, the one with the oldest file first. After ten lines,
// it only counts them.
func DelayedWorkLines(all []httpapi.InboxWork) (lines []string) {
	const most = 10
	delayed := slices.DeleteFunc(slices.Clone(all), func(w httpapi.InboxWork) bool { return w.State == httpapi.WorkOK })
	slices.SortStableFunc(delayed, func(a, b httpapi.InboxWork) int { return cmp.Compare(b.OldestS, a.OldestS) })
	for _, w := range delayed[:min(most, len(delayed))] {
		lines = append(lines, "jobs: "+InboxWork(w))
	}
	if len(delayed) > most {
		lines = append(lines, fmt.Sprintf("jobs: --json lists %d more", len(delayed)-most))
	}
	return lines
}
