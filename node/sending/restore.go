package sending

import (
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/restored"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// This file applies the decisions of package restored to the outboxes.

// The codes of the files that are held after a restore.
const (
	codeAwaitsSites    intake.Code = "awaits-sites"
	codeAwaitsAdoption intake.Code = "awaits-adoption"
)

// WhySnapshot is the reason of the pause that lasts until `sites adopt` has restored its snapshot.
const WhySnapshot = "the snapshot is not restored yet"

// openHold opens the hold of a node.
func openHold(cfg Config, onChange func()) (*restored.Hold, error) {
	generation := cfg.Generation
	if generation == nil {
		generation = func() uint64 { return 0 }
	}
	saved, _ := cfg.Network.Table()
	return restored.Open(restored.Config{
		DataDir:    cfg.DataDir,
		Generation: generation,
		SavedIndex: saved.Index,
		OnChange:   onChange,
		Logger:     cfg.Logger,
	})
}

// modeAllHeldRules gives a file no cluster if one of its clusters has mode all.
type modeAllHeldRules struct {
	delivery.Rules
	table fsm.Table
	why   intake.Reason
}

// Clusters implements delivery.Rules.
func (r modeAllHeldRules) Clusters(name string, size int64) ([]fsm.ClusterName, intake.Reason) {
	clusters, reason := r.Rules.Clusters(name, size)
	for _, c := range clusters {
		if cluster, isKnown := r.table.Clusters[c]; isKnown && routing.IsAll(cluster.Mode) {
			why := r.why
			why.Cluster = string(c)
			return nil, why
		}
	}
	return clusters, reason
}

// reasonRestored returns the reason of a held file. Its kind keeps the order of an ordered outbox.
func reasonRestored(unadopted []string) intake.Reason {
	const shown = 5
	if len(unadopted) == 0 {
		return intake.Reason{Kind: intake.NoCollector, Code: codeAwaitsSites, Text: "is held after the restore, while the sites report their inboxes", Remedy: "wait"}
	}
	names := strings.Join(unadopted[:min(shown, len(unadopted))], ", ")
	if len(unadopted) > shown {
		names += fmt.Sprintf(" and %d more", len(unadopted)-shown)
	}
	return intake.Reason{Kind: intake.NoCollector, Code: codeAwaitsAdoption, Text: "is held after the restore, until these sites are adopted: " + names, Remedy: "adopt them"}
}

// restoredRemedy says how the hold of an outbox ends.
func restoredRemedy(code intake.Code, outbox string) message.Text {
	resume := message.Run("resume", message.Word(httpapi.PauseOutbox), message.Outbox(outbox))
	now := message.Format("%s sends the files now, but only to the inboxes that are listed", resume)
	if code == codeAwaitsAdoption {
		return message.Format("run %s on the member that these sites use, while they are on; %s", message.Run("sites adopt"), now)
	}
	return message.Format("wait for up to two minutes, once the network has a leader; %s", now)
}

// resumeRestored ends the hold of the outbox that a request names, and reports whether it had one. ended is the pause
// that the request has ended, if any.
func (rt *Router) resumeRestored(change httpapi.PauseChange, ended httpapi.Pause) bool {
	if ended.Why == WhySnapshot { // the command ends its own pause, and the snapshot may lack the newer sites
		return false
	}
	for _, c := range rt.dirs.configuration() {
		if change.Kind == httpapi.PauseOutbox && c.Name == change.Name {
			return rt.Restored.Resume(c.Spool)
		}
	}
	return false
}

// recordResend ends the warning about an inbox if a resend has queued all selected files for it.
func (rt *Router) recordResend(req httpapi.Resend, done httpapi.Resent) {
	isComplete := done.Error == "" && done.Queued == done.Files
	if isComplete && req.Match == "" {
		inbox := req.To[strings.LastIndex(req.To, "@")+1:]
		rt.Restored.RecordResend(fsm.CollectorID(inbox), req.Since, req.Until)
	}
}

// Issues reports the inboxes that have returned late after a restore. It does not block.
func (rt *Router) Issues() (all []health.Issue) {
	for _, gap := range rt.Restored.Gaps() {
		since := gap.Since.Format(time.RFC3339)
		inbox := message.CollectorID(gap.Inbox)
		resend := message.Run("resend").With("--since", message.Word(since)).With("--to", inbox)
		c := spool.Waiting(spool.CodeMissed,
			message.Format("inbox %s has returned late after the restore, and has missed any files that were sent from %s to %s, including the backlog of the outage",
				inbox, since, gap.Until.Format(time.RFC3339)),
			message.Format("run %s, which also repeats the later files, and do the same on any other sender; "+
				"a copied directory refills an inbox with replace by itself; "+
				"without an archive or a copied directory, take the files from another inbox, and this warning ends after a day", resend))
		c.Since = gap.Until
		all = append(all, health.Subject{Kind: health.KindNode, Name: rt.nodeName}.Issue("missed "+string(gap.Inbox), c))
	}
	return all
}
