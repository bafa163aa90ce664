package status

import (
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file creates the issues for the parts that describe a problem only with a sentence.

// accessIssues reports a node that any client can reach, and a site whose clock differs from its server's.
func (r *Reporter) accessIssues() (all []health.Issue) {
	if warning := r.cfg.Access.InsecureWarning(); warning != "" {
		all = append(all, r.node.Issue("insecure", spool.Waiting(spool.CodeInsecure, warning, "")))
	}
	if guard := r.cfg.Access.Guard(); guard != nil && r.cfg.IsClient {
		if warning := guard.ClockWarning(); warning != "" {
			all = append(all, r.node.Issue("clock", spool.Waiting(spool.CodeSetting, warning, "")))
		}
	}
	return all
}

// historyIssues reports a file history that loses events, or is too small.
func (r *Reporter) historyIssues() (all []health.Issue) {
	if err := r.cfg.HistoryErr; err != nil {
		all = append(all, r.node.Issue("history: open", spool.Waiting(spool.CodeHistory,
			"cannot open the file history, so no events are recorded: "+err.Error(), "repair that directory and restart the node")))
	}
	if reason := r.cfg.History.Fault(); reason != "" {
		all = append(all, r.node.Issue("history: write", spool.Waiting(spool.CodeHistory,
			message.Format("cannot write the file history, so %s and %s will miss events: %s", message.Run("history").Mention(), message.Run("trace").Mention(), reason),
			"check that the disk of data_dir works and has free space")))
	}
	if reason := r.cfg.History.Damage(); reason != "" {
		all = append(all, r.node.Issue("history: read", spool.Waiting(spool.CodeHistory, "cannot read a part of the file history: "+reason, "repair that file or remove it")))
	}
	if slices.ContainsFunc(r.cfg.State.Config().Collectors, func(c config.Collector) bool { return c.IsOfWork }) {
		return all // the command work keeps its history small, and has no setting for it
	}
	if warning := r.cfg.History.Shortfall(); warning != nil {
		all = append(all, r.node.Issue("history: size", spool.Waiting(spool.CodeSetting, warning, "")))
	}
	return all
}

// warningIssues returns the warnings that a part has added directly to the status, so that they too are in the list.
func (r *Reporter) warningIssues(st httpapi.Status) (all []health.Issue) {
	for _, warning := range st.Warnings {
		all = append(all, r.node.Issue(warning, spool.Waiting(spool.CodeNote, st.Structures.Text(warning), "")))
	}
	return all
}

// noteIssues returns the notes of outboxes and inboxes as advice.
func noteIssues(outboxes []sending.Status, inboxes []receiving.Status) (all []health.Issue) {
	add := func(subject health.Subject, notes, logged []string) {
		for _, note := range notes {
			issue := subject.Issue(note, spool.Waiting(spool.CodeNote, note, ""))
			issue.IsLogged = slices.Contains(logged, note)
			all = append(all, issue)
		}
	}
	for _, s := range outboxes {
		add(health.Subject{Kind: health.KindOutbox, Name: s.Name}, s.Advice, s.Stats.Fallbacks)
	}
	for _, s := range inboxes {
		add(health.Subject{Kind: health.KindInbox, Name: string(s.Collector.ID)}, s.Notes, nil)
	}
	return all
}

// pauseIssues lists each pause, even while no file waits for it.
func (r *Reporter) pauseIssues(pauses []httpapi.Pause) (all []health.Issue) {
	for _, p := range pauses {
		all = append(all, sending.PauseIssue(r.node, p))
	}
	return all
}

// setAsideIssues lists the inboxes that keep damaged or unknown files of their own. No sender waits for these files.
func setAsideIssues(inboxes []receiving.Status) (all []health.Issue) {
	for _, s := range inboxes {
		if s.Stats.Dead == 0 {
			continue
		}
		c := spool.Waiting(spool.CodeNote, "the inbox has moved damaged or unknown files to "+filepath.Join(s.Collector.Spool, ".relay", "dead"),
			"examine and remove these files; the node counts them again when it restarts")
		issue := health.Subject{Kind: health.KindInbox, Name: string(s.Collector.ID)}.Issue("set aside", c)
		issue.IsLogged = true
		all = append(all, issue)
	}
	return all
}
