package sending

import (
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// obstacleIssues reports the dead letters that an entry of an inbox has caused. It names the first such entry.
func (s Status) obstacleIssues() []health.Issue {
	if len(s.Obstacles) == 0 {
		return nil
	}
	first := s.Obstacles[0]
	reason := message.Format("files for %s are dead letters: %s", message.Queue(first.Queue), first.Reason)
	if len(s.Obstacles) > 1 {
		reason = message.Format("%s; %s shows further directories", reason, message.Run("dead ls"))
	}
	retry := message.Run("dead retry").With("--all").
		With("--code", message.Word(httpapi.CodeUnwritable)).With("--outbox", message.Outbox(s.Name))
	remedy := message.Format("remove that cause in the inbox, and the files are sent automatically; %s sends them at once", retry)
	switch {
	case s.Config.Ordered:
		remedy = message.Format("after you remove that cause in the inbox, %s sends the files again", retry)
	case s.Config.MaxAge > 0:
		remedy = message.Format("%s, and is needed for files that are older than max_age", remedy)
	}
	c := spool.Stuck(spool.CodeDeadLetters, reason, remedy)
	return []health.Issue{s.subject().Issue("obstacles", c).Affecting(s.countObstructed(), time.Time{})}
}

// countObstructed returns the number of dead letters that obstacleIssues reports.
func (s Status) countObstructed() (files int) {
	for _, o := range s.Obstacles {
		files += o.Files
	}
	return files
}
