package sending

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// This file holds outboxes while the table is incomplete. An ordinary pause is not enough for that, because it
// still queues each file for the collectors that the table has at that time.

// reasonHeld is the reason of the files in a held outbox. Its kind keeps the order of an ordered outbox.
var reasonHeld = intake.Reason{
	Kind: intake.NoCollector, Code: "held", Text: "is not routed, because the table may still lack inboxes", Remedy: "resume the outbox",
}

// Hold durably pauses all outboxes so that their files stay unrouted. An existing pause keeps its other properties.
// Hold returns the names of the outboxes that it has paused, now or in an earlier call with the same by.
func (o *Outboxes) Hold(by, why string) (paused []string, err error) {
	for _, c := range o.Configuration() {
		p, isPaused := o.pauses.ofOutbox(c.Name)
		if !isPaused {
			p = httpapi.Pause{Kind: httpapi.PauseOutbox, Name: c.Name, By: by, Why: why, Since: time.Now().UTC().Truncate(time.Second)}
		}
		p.Unrouted = true
		if err := o.pauses.add(p); err != nil {
			return nil, err
		}
		if p.By == by {
			paused = append(paused, c.Name)
		}
	}
	o.route()
	return paused, nil
}

// ofOutbox returns the active pause of an outbox.
func (p *pauses) ofOutbox(name string) (httpapi.Pause, bool) {
	all := p.all()
	if i := slices.IndexFunc(all, func(one httpapi.Pause) bool { return one.Kind == httpapi.PauseOutbox && one.Name == name }); i >= 0 {
		return all[i], true
	}
	return httpapi.Pause{}, false
}

// holds reports whether the files of an outbox must stay unrouted.
func (p *pauses) holds(outbox string) bool {
	one, _ := p.ofOutbox(outbox)
	return one.Unrouted
}

// heldRemedy says when and how to end the hold of an outbox.
func heldRemedy(outbox string) message.Text {
	return message.Format("when %s lists every inbox, run %s; an inbox that is missing then does not get the waiting files",
		message.Run("collectors"), message.Run("resume", message.Word(httpapi.PauseOutbox), message.Outbox(outbox)))
}

// reasonOutdated keeps a file in the outbox until the member has rejoined its network.
var reasonOutdated = intake.Reason{Kind: intake.NoCollector, Code: "outdated-table", Text: "is not routed, because this member's table is outdated"}

// heldRules gives no file a cluster.
type heldRules struct {
	delivery.Rules
	why intake.Reason
}

// Clusters implements delivery.Rules.
func (r heldRules) Clusters(name string, size int64) ([]fsm.ClusterName, intake.Reason) {
	if clusters, reason := r.Rules.Clusters(name, size); len(clusters) == 0 {
		return nil, reason
	}
	return nil, r.why
}
