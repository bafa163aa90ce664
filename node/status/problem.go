package status

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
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

// repeatInterval is the interval at which a lasting problem is logged again.
const repeatInterval = time.Hour

// Log logs each lasting problem once, however many files and queues it affects, then hourly, and once
// more when it ends. It also logs a waiting problem that becomes stuck. It logs advice only once. It is not safe for
// concurrent use.
type Log struct {
	log    *slog.Logger
	logged map[string]loggedProblem // by cause
}

type loggedProblem struct {
	Problem           // as in the last snapshot
	at      time.Time // when it was last logged
	asStuck bool
}

// NewLog returns a Log that writes to log.
func NewLog(log *slog.Logger) *Log { return &Log{log: log, logged: map[string]loggedProblem{}} }

// Observe logs the changes since the previous snapshot.
func (l *Log) Observe(s *Snapshot) {
	for cause, p := range l.logged {
		if _, lasts := s.Problems[cause]; !lasts {
			delete(l.logged, cause)
			if p.Severity() == spool.SeverityAdvice {
				continue
			}
			p.Problem = s.named(p.Problem)
			l.log.Info("problem resolved", "kind", string(p.Kind), "name", p.Name, "reason", p.Reason,
				"after", p.present.last.Sub(p.present.first).Round(time.Second).String())
		}
	}
	for cause, p := range s.Problems {
		known, isLogged := l.logged[cause]
		isStuck := p.Status == spool.StatusStuck
		isDue := s.Time.Sub(known.at) >= repeatInterval || (isStuck && !known.asStuck)
		if p.Severity() == spool.SeverityAdvice {
			isDue = !isLogged && !p.IsLogged
		}
		if p.Lasting && isDue {
			l.write(s.named(p))
			l.logged[cause] = loggedProblem{p, s.Time, known.asStuck || isStuck}
		} else if isLogged {
			l.logged[cause] = loggedProblem{p, known.at, known.asStuck}
		}
	}
}

func (l *Log) write(p Problem) {
	if p.Severity() == spool.SeverityAdvice {
		l.log.Info("advice", "kind", string(p.Kind), "name", p.Name, "reason", p.Reason, "remedy", p.Remedy)
		return
	}
	var oldest slog.Attr // handlers omit an empty attribute
	if p.Oldest > 0 {
		oldest = slog.String("oldest", p.Oldest.Round(time.Second).String())
	}
	l.log.Warn("problem persists", slog.String("kind", string(p.Kind)), slog.String("name", p.Name), slog.String("status", string(p.Status)),
		slog.String("reason", p.Reason), slog.String("remedy", p.Remedy), slog.Int("files", p.Files), oldest)
}

// named returns a problem as the log shows it.
func (s *Snapshot) named(p Problem) Problem {
	p.Name = cmp.Or(s.NameOf(p.Subject), p.Name)
	p.Condition = s.View.Condition(p.Condition)
	return p
}
