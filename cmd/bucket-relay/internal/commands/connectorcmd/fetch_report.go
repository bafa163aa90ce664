package connectorcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// fetchReporter prints a line or a JSON record for each event of a file, the progress of large files, and a summary.
type fetchReporter struct {
	*cli.Call
	line    *console.Line
	dryRun  bool
	moveTo  string
	started time.Time

	mu      sync.Mutex
	shown   string // the file whose progress the line shows; guarded by mu, like shownAt
	shownAt time.Time
}

// newFetchReporter returns a reporter, and sets the callbacks of cfg.
func newFetchReporter(c *cli.Call, cfg *fetch.Config, dryRun bool) *fetchReporter {
	t := &fetchReporter{Call: c, line: console.NewLine(c.Stderr), dryRun: dryRun, moveTo: cfg.MoveTo, started: time.Now()}
	cfg.Report = t.report
	cfg.OnError = func(err error) { t.line.Above(c.Stderr, "bucket-relay fetch: "+console.Printable(err.Error())) }
	cfg.OnResume = func() { t.line.Above(c.Stderr, "bucket-relay fetch: no longer blocked") }
	if _, isTerminal := console.Width(c.Stderr); isTerminal {
		cfg.Progress = t.progress
	}
	return t
}

func (t *fetchReporter) report(r fetch.Result) {
	if t.JSON {
		t.line.Erase()
		_ = json.NewEncoder(t.Stdout).Encode(r) // keep fetching even if the reader has gone
	}
	name := console.Printable(r.Name)
	if r.Outcome == fetch.Failed || r.Outcome == fetch.Dead {
		t.line.Above(t.Stderr, name+": "+console.Printable(r.Why))
	} else if !t.JSON {
		t.line.Above(t.Stdout, t.describe(r, name))
	}
}

func (t *fetchReporter) describe(r fetch.Result, name string) string {
	sized := name + " (" + console.Bytes(r.Size) + ")"
	switch r.Outcome {
	case fetch.Fetched:
		if r.PublishedAs != r.Name {
			return "fetched " + sized + " as " + console.Printable(r.PublishedAs) + ", because the name was in use"
		}
		return "fetched " + sized
	case fetch.Replaced:
		return "discarded the interrupted download of " + sized + ", because the server now has another version"
	case fetch.Deleted:
		return "deleted " + name + " on the server"
	case fetch.Moved:
		return "moved " + name + " to " + t.moveTo + " on the server"
	case fetch.WouldFetch:
		return "would fetch " + sized
	case fetch.WouldRemove:
		return "would remove " + name + " from the server"
	case fetch.NotReady:
		if t.dryRun {
			return "would wait for " + sized + ": " + r.Why + "; " + r.Remedy
		}
		return "waiting for " + sized + ": " + r.Why + "; " + r.Remedy
	}
	return string(r.Outcome) + " " + name
}

// progress follows one download until it has ended or is silent for a second.
func (t *fetchReporter) progress(v remote.Version, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.shown != v.Name && time.Since(t.shownAt) < time.Second {
		return
	}
	t.shown = v.Name
	t.shownAt = time.Now()
	if bytes >= v.Size {
		t.shownAt = time.Time{}
		t.line.Erase()
		return
	}
	t.line.Show(float64(bytes)/float64(v.Size), func() string {
		return fmt.Sprintf("%s of %s  %s", console.Bytes(bytes), console.Bytes(v.Size), console.Printable(v.Name))
	})
}

// finish prints the summary. It omits it if an error has ended the run before anything happened.
func (t *fetchReporter) finish(s fetch.Summary, err error) {
	t.line.Erase()
	if err != nil && s == (fetch.Summary{}) {
		return
	}
	fetched, removed := "fetched", "removed from the server"
	if t.dryRun {
		fetched = "to fetch"
		removed = "to remove from the server"
	}
	parts := []string{fmt.Sprintf("%s %s (%s)", console.Count(s.Fetched, "file", "files"), fetched, console.Bytes(s.Bytes))}
	for _, count := range []struct {
		n    int
		text string
	}{
		{s.Skipped, "skipped"},
		{s.Removed, removed},
		{s.Kept, "kept on the server until delivery"},
		{s.NotReady, "not ready"},
		{s.Failed, "failed"},
	} {
		if count.n > 0 {
			parts = append(parts, fmt.Sprint(count.n, " ", count.text))
		}
	}
	if s.DeadLetters > 0 {
		parts = append(parts, console.Count(s.DeadLetters, "dead letter", "dead letters"))
	}
	fmt.Fprintf(t.Stderr, "%s in %s\n", strings.Join(parts, ", "), console.Took(time.Since(t.started)))
}

// reportDeadLetters prints the dead letters that the fetcher of a source has left in an outbox, and the dead letters of an unknown source.
func reportDeadLetters(ctx context.Context, c *cli.Call, outbox, source string) error {
	return fetch.DeadLetters{Outbox: outbox}.Each(ctx, func(d fetch.DeadLetter) error {
		if d.Source == source || d.Source == "" {
			fmt.Fprintln(c.Stderr, console.Printable(d.Name+" is a dead letter: "+d.Reason+"; "+d.Remedy.String()))
		}
		return nil
	})
}
