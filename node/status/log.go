package status

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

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
