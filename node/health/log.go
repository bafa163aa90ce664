package health

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// pollInterval is the interval between status checks.
	pollInterval = 5 * time.Second
	// debounce is how long an issue must be present, or absent, before the change is logged. This
	// hides brief issues, such as a starting node that has no table yet. It also hides brief gaps:
	// the issue of a failing file disappears during each retry.
	debounce = 10 * time.Second
	// repeatInterval is the interval at which a lasting issue is logged again.
	repeatInterval = time.Hour
)

// Log logs issues and remembers when each began. It logs each cause once, however many files and
// queues it affects, then hourly, and once more when it ends. Safe for concurrent use.
type Log struct {
	log *slog.Logger

	mu    sync.Mutex
	known map[string]*entry // by cause
}

type entry struct {
	Issue
	firstSeen, lastSeen time.Time
	logged              time.Time // when it was last logged; zero if never
	loggedStuck         bool
}

// NewLog returns a Log that writes to log.
func NewLog(log *slog.Logger) *Log { return &Log{log: log, known: map[string]*entry{}} }

// Loop observes the result of poll every five seconds until ctx ends.
func (l *Log) Loop(ctx context.Context, poll func() []Issue) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		l.Observe(time.Now(), poll())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Observe records all issues that are present at the given time, and logs the changes.
func (l *Log) Observe(now time.Time, issues []Issue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, issue := range issues {
		e := l.known[issue.Cause]
		if e != nil && e.lastSeen.Equal(now) { // another queue has the same cause
			e.Files, e.Oldest = e.Files+issue.Files, max(e.Oldest, issue.Oldest)
			continue
		}
		if e == nil {
			e = &entry{firstSeen: now}
			l.known[issue.Cause] = e
		}
		e.Issue, e.lastSeen = issue, now
	}
	for cause, e := range l.known {
		stuck := e.Status == spool.StatusStuck
		switch {
		case now.Sub(e.lastSeen) >= debounce:
			delete(l.known, cause)
			if !e.logged.IsZero() {
				l.log.Info("problem resolved", "kind", string(e.Kind), "name", e.Name, "reason", e.Reason,
					"after", e.lastSeen.Sub(e.firstSeen).Round(time.Second).String())
			}
		case e.lastSeen.Equal(now) && now.Sub(e.firstSeen) >= debounce && (now.Sub(e.logged) >= repeatInterval || stuck && !e.loggedStuck):
			e.logged, e.loggedStuck = now, e.loggedStuck || stuck
			var oldest slog.Attr // handlers omit an empty attribute
			if e.Oldest > 0 {
				oldest = slog.String("oldest", e.Oldest.Round(time.Second).String())
			}
			l.log.Warn("problem persists", slog.String("kind", string(e.Kind)), slog.String("name", e.Name), slog.String("status", string(e.Status)),
				slog.String("reason", e.Reason), slog.String("remedy", e.Remedy), slog.Int("files", e.Files), oldest)
		}
	}
}

// WithSince returns the issue with Since set to its first observation, unless the source has set
// Since. Since stays zero for an issue that has not been observed yet.
func (l *Log) WithSince(issue Issue) Issue {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.known[issue.Cause]; e != nil && issue.Since.IsZero() {
		issue.Since = e.firstSeen
	}
	return issue
}
