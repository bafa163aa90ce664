package status

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
)

// logOf runs a Log for the duration d and returns its lines without timestamps.
func logOf(t *testing.T, d time.Duration, poll func(since time.Duration) []health.Issue) []string {
	t.Helper()
	var log strings.Builder
	synctest.Test(t, func(t *testing.T) {
		one := NewLog(slog.New(slog.NewTextHandler(&log, nil)))
		begun := time.Now()
		sampler := NewSampler(func() Snapshot { return Snapshot{Issues: poll(time.Since(begun))} })
		for ; time.Since(begun) < d; time.Sleep(Interval) {
			one.Observe(sampler.Sample())
		}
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
	got := logOf(t, 4*time.Hour, func(since time.Duration) []health.Issue {
		if since > 150*time.Minute {
			return nil
		}
		one := health.Issue{Subject: health.Subject{Kind: health.KindQueue, Name: "c@a"}, Cause: "a", Condition: spool.Stuck("", "gone", "start it"), Files: 2, Oldest: since}
		return []health.Issue{one, one}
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
	got := logOf(t, time.Hour, func(since time.Duration) []health.Issue {
		if since%(5*time.Minute) >= Interval {
			return nil
		}
		return []health.Issue{{Cause: "a", Condition: spool.Waiting("", "", "")}}
	})
	if got != nil {
		t.Errorf("got %q", got)
	}
}

// The issue of a failing file disappears during each retry. Those gaps must not be logged as the
// end of the issue.
func TestLogReportsAnIntermittentIssueOnce(t *testing.T) {
	t.Parallel()
	got := logOf(t, 50*time.Minute, func(since time.Duration) []health.Issue {
		if int(since/Interval)%3 == 2 {
			return nil
		}
		return []health.Issue{{Cause: "a", Condition: spool.Waiting("", "", "")}}
	})
	if len(got) != 1 {
		t.Errorf("got %q", got)
	}
}

func TestLogReportsOnceThatWaitingBecameStuck(t *testing.T) {
	t.Parallel()
	statuses := []spool.Status{"waiting", "waiting", "waiting", "stuck", "stuck", "waiting", "stuck"}
	got := logOf(t, time.Duration(len(statuses))*Interval, func(since time.Duration) []health.Issue {
		return []health.Issue{{Cause: "a", Condition: spool.Condition{Status: statuses[since/Interval]}}}
	})
	if len(got) != 2 || !strings.Contains(got[0], "status=waiting") || !strings.Contains(got[1], "status=stuck") {
		t.Errorf("got %q", got)
	}
}

func TestLogDoesNotRepeatAConfigurationWarning(t *testing.T) {
	t.Parallel()
	state := &State{cfg: config.Config{Warnings: config.Problems{{Message: "the certificate expires soon"}}}, restart: []string{"http"}}
	issues := state.issues(health.Subject{Kind: health.KindNode, Name: "hub"}, "")
	got := logOf(t, 2*time.Hour, func(time.Duration) []health.Issue { return issues })
	if len(issues) != 2 || len(got) != 1 || !strings.Contains(got[0], "not in effect yet") {
		t.Errorf("got %q for %d issues, want only the advice to restart", got, len(issues))
	}
}
