package status

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
)

const (
	// alarmDelay is how long a problem must last to be reported. It hides brief problems, such as a
	// starting node that has no table yet.
	alarmDelay = 10 * time.Second
	// recoveryDelay is how long a problem must be absent to end. It hides brief gaps: the issue of a
	// failing file disappears during each retry.
	recoveryDelay = 30 * time.Second
)

// Problem is one cause, followed over time. It decides for the log and the webhooks when they report.
type Problem struct {
	// Issue is the worst issue with this cause when the cause was last present. Files and Oldest cover
	// all issues with this cause, and Since is set.
	health.Issue
	// Lasting reports that the cause is present, and first appeared at least alarmDelay ago.
	Lasting bool
	// Alarming reports that the cause is a warning or stuck, and first became so at least alarmDelay ago.
	Alarming bool
	// Absent is since when the cause has been absent, and zero while it is present.
	Absent time.Time

	present, alarm streak
}

// streak is a series of samples without a gap of more than recoveryDelay. The zero value has ended.
type streak struct{ first, last time.Time }

func (s streak) hasEnded(now time.Time) bool { return now.Sub(s.last) > recoveryDelay }

// extend adds a sample, and reports whether the streak has lasted for alarmDelay.
func (s *streak) extend(now time.Time) bool {
	if s.hasEnded(now) {
		s.first = now
	}
	s.last = now
	return now.Sub(s.first) >= alarmDelay
}

// advance returns the problems after a sample that has found the given issues.
func advance(before map[string]Problem, now time.Time, issues ...[]health.Issue) map[string]Problem {
	after := map[string]Problem{}
	for cause, issue := range byCause(slices.Concat(issues...)) {
		p := before[cause]
		p.Issue = issue
		p.Absent = time.Time{}
		p.Lasting = p.present.extend(now)
		p.Alarming = issue.Severity().IsAlarm() && p.alarm.extend(now)
		if p.Since.IsZero() {
			p.Since = p.present.first
		}
		after[cause] = p
	}
	for cause, p := range before {
		if _, isPresent := after[cause]; isPresent || p.present.hasEnded(now) {
			continue
		}
		if p.Absent.IsZero() {
			p.Lasting = false
			p.Alarming = false
			p.Absent = now
		}
		after[cause] = p
	}
	return after
}

// byCause merges the issues that share a cause, such as the issues of several queues for one collector.
func byCause(issues []health.Issue) map[string]health.Issue {
	merged := map[string]health.Issue{}
	for _, issue := range issues {
		worst, isShared := merged[issue.Cause]
		files := worst.Files + issue.Files
		oldest := max(worst.Oldest, issue.Oldest)
		if !isShared || issue.Severity().Compare(worst.Severity()) > 0 {
			worst = issue
		}
		worst.Files = files
		worst.Oldest = oldest
		merged[issue.Cause] = worst
	}
	return merged
}
