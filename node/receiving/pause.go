package receiving

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// pauseOf returns the active pause of a collector, if it has one.
func (in *Inboxes) pauseOf(id fsm.CollectorID) (httpapi.Pause, bool) {
	if in.cfg.Pause == nil {
		return httpapi.Pause{}, false
	}
	return in.cfg.Pause(id)
}

// closingPause returns the pause under which an inbox rejects files. A pause that an older release has stored does
// not count, because an upgrade must not stop the files that have been arriving despite it.
func (in *Inboxes) closingPause(id fsm.CollectorID) (httpapi.Pause, bool) {
	p, isPaused := in.pauseOf(id)
	return p, isPaused && p.Inbox
}

// pauseIssues reports the pause of an inbox. It is not among the blockers, because a paused node stays ready.
func (in *Inboxes) pauseIssues(r *role) []health.Issue {
	p, isPaused := in.pauseOf(r.cfg.ID)
	if !isPaused {
		return nil
	}
	if p.Inbox {
		c := p.Condition()
		return []health.Issue{{Subject: r.subject(), Condition: c, Cause: c.Cause()}} // the cause of the node's own entry
	}
	c := spool.Waiting(spool.CodeSetting, "its pause has no effect on other senders, because it was set by an older version or before this node had the inbox",
		message.Format("%s stops all senders; %s removes the pause", p.Command("pause"), p.Command("resume")))
	return []health.Issue{r.subject().Issue("pause without effect", c)}
}
