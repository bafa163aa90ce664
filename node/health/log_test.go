package health

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// logOf runs a Log for the duration d and returns its lines without timestamps.
func logOf(t *testing.T, d time.Duration, poll func(since time.Duration) []Issue) []string {
	t.Helper()
	var log strings.Builder
	synctest.Test(t, func(t *testing.T) {
		one := NewLog(slog.New(slog.NewTextHandler(&log, nil)))
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		begun := time.Now()
		one.Loop(ctx, func() []Issue { return poll(time.Since(begun)) })
	})
	lines := strings.Split(strings.TrimSpace(regexp.MustCompile(`(?m)^time=\S+ `).ReplaceAllString(log.String(), "")), "\n")
	if lines[0] == "" {
		return nil
	}
	return lines
}

// Two outboxes wait for the same collector. The log has one line for both, one more every hour with
// current numbers, and one when the issue ends.
func TestLogReportsACauseOnceThenHourly(t *testing.T) {
	t.Parallel()
	got := logOf(t, 4*time.Hour, func(since time.Duration) []Issue {
		if since > 150*time.Minute {
			return nil
		}
		one := Issue{Subject: Subject{KindQueue, "c@a"}, Cause: "a", Condition: spool.Stuck("gone", "start it"), Files: 2, Oldest: since}
		return []Issue{one, one}
	})
	want := []string{
		`level=WARN msg="problem persists" kind=queue name=c@a status=stuck reason=gone remedy="start it" files=4 oldest=10s`,
		`level=WARN msg="problem persists" kind=queue name=c@a status=stuck reason=gone remedy="start it" files=4 oldest=1h0m10s`,
		`level=WARN msg="problem persists" kind=queue name=c@a status=stuck reason=gone remedy="start it" files=4 oldest=2h0m10s`,
		`level=INFO msg="problem resolved" kind=queue name=c@a reason=gone after=2h30m0s`,
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestLogIgnoresBriefIssues(t *testing.T) {
	t.Parallel()
	got := logOf(t, time.Hour, func(since time.Duration) []Issue {
		if since%(5*time.Minute) >= pollInterval {
			return nil
		}
		return []Issue{{Cause: "a", Condition: spool.Waiting("", "")}}
	})
	if got != nil {
		t.Errorf("got %q", got)
	}
}

// The issue of a failing file disappears during each retry. Those gaps must not be logged as the
// end of the issue.
func TestLogReportsAnIntermittentIssueOnce(t *testing.T) {
	t.Parallel()
	got := logOf(t, 50*time.Minute, func(since time.Duration) []Issue {
		if int(since/pollInterval)%3 == 2 {
			return nil
		}
		return []Issue{{Cause: "a", Condition: spool.Waiting("", "")}}
	})
	if len(got) != 1 {
		t.Errorf("got %q", got)
	}
}

func TestLogReportsOnceThatWaitingBecameStuck(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log, now := NewLog(slog.New(slog.NewTextHandler(&out, nil))), time.Now()
	for _, status := range []spool.Status{"waiting", "waiting", "waiting", "stuck", "stuck", "waiting", "stuck"} {
		log.Observe(now, []Issue{{Cause: "a", Condition: spool.Condition{Status: status}}})
		now = now.Add(pollInterval)
	}
	if strings.Count(out.String(), "status=waiting") != 1 || strings.Count(out.String(), "status=stuck") != 1 {
		t.Errorf("log:\n%s", &out)
	}
}
