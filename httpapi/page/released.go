package page

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// InferCodes adds the sources and codes of conditions to the report of a node of version 0.4.0 or older,
// which sends only their text. The wording of those versions is fixed. No other code of the page reads
// the text of a condition.
func (n *NodeReport) InferCodes() {
	st := &n.Status
	if st.Condition().OK() || st.Source != "" {
		return
	}
	st.Source = httpapi.SourceNode
	if slices.ContainsFunc(st.Warnings, func(w string) bool { return strings.HasPrefix(w, st.Why) }) {
		st.Code = spool.CodeWebhook
	}
	for i := range n.Spools {
		sp := &n.Spools[i]
		if strings.HasPrefix(st.Why, string(sp.Kind)+" "+sp.Name+": ") || sp.Reason != "" && strings.HasSuffix(st.Why, sp.Reason) {
			st.Source = string(sp.Kind)
		}
		queue, _, _ := strings.Cut(sp.Reason, ": ")
		if _, _, isOfQueue := httpapi.CutQueueName(queue); isOfQueue {
			sp.Source = httpapi.SourceQueue
		}
		sp.Code = inferSpoolCode(*sp, st.Pauses)
	}
	for i, q := range n.Queues {
		if strings.HasPrefix(st.Why, "queue "+q.Queue+": ") {
			st.Source = httpapi.SourceQueue
		}
		if strings.HasPrefix(q.Reason, "outside the send window") {
			n.Queues[i].Code = spool.CodeSendWindow
		}
	}
}

func inferSpoolCode(sp httpapi.Spool, pauses []httpapi.Pause) spool.Code {
	switch {
	case slices.ContainsFunc(pauses, func(p httpapi.Pause) bool { return strings.Contains(sp.Reason, p.String()) }):
		return spool.CodePaused
	case deadLetters(sp) > 0 && strings.Contains(sp.Remedy, "bucket-relay dead"):
		return spool.CodeDeadLetters
	case sp.Each != nil && sp.Each.Blocked != "" && strings.Contains(sp.Reason, sp.Each.Blocked):
		return spool.CodeEachBlocked
	case slices.ContainsFunc(stuckUnclaimed(sp), func(c spool.Condition) bool { return strings.Contains(sp.Reason, c.Reason) }):
		return spool.CodeUnclaimed
	}
	return ""
}

// inferProblems returns the list of a node of version 0.6.0 or older, without the problems that have rows. Such a node
// and its spools repeat the worst condition of their parts, so each condition is listed only for the innermost part.
func (n NodeReport) inferProblems() (all []httpapi.ListedProblem) {
	add := func(kind, name string, c spool.Condition) *httpapi.ListedProblem {
		p := httpapi.ListedProblem{ID: fmt.Sprint(n.id(), " ", kind, " ", name, " ", len(all)), Severity: c.Severity(), Kind: kind, Name: name}
		p.SetCondition(c)
		all = append(all, p)
		return &all[len(all)-1]
	}
	switch st := n.Status; {
	case st.Code == spool.CodeCutOff:
		add(httpapi.SourceFleet, "sites", st.Condition())
	case !st.Condition().OK() && !n.repeatsSpool():
		add(httpapi.SourceNode, n.Name, st.Condition())
	}
	if n.Status.FailingWebhooks > 0 && n.Status.Code != spool.CodeWebhook { // the problem that it cannot report hides it
		add(httpapi.SourceNode, n.Name, spool.Waiting(spool.CodeWebhook, "a webhook fails", "see the node's details for the cause, and for the command that tests the webhook on that node"))
	}
	for _, sp := range n.Spools {
		for _, c := range ownConditions(sp) {
			if p := add(string(sp.Kind), sp.Name, c); sp.Kind == httpapi.KindOutbox {
				p.Files, p.OldestS = sp.Queued+sp.InFlight, sp.OldestS
			}
		}
	}
	return all
}

// repeatsSpool reports whether the node's condition equals the condition of one of its spools or queues.
func (n NodeReport) repeatsSpool() bool {
	st := n.Status
	return st.Source != httpapi.SourceNode || st.Code == spool.CodeUnregistered && st.Status == httpapi.StatusStuck
}

// ownConditions returns the problems of a spool, except for its queues, its dead letters and its
// pause, which have their own entries.
func ownConditions(sp httpapi.Spool) (all []spool.Condition) {
	worst := sp.Condition()
	if !worst.OK() && sp.Source != httpapi.SourceQueue && sp.Code != spool.CodePaused && sp.Code != spool.CodeDeadLetters {
		all = append(all, worst)
	}
	unclaimed := stuckUnclaimed(sp)
	if sp.Code == spool.CodeUnclaimed && len(unclaimed) > 0 {
		unclaimed = unclaimed[1:] // the first one is the spool's condition
	}
	all = append(all, unclaimed...)
	if sp.Each != nil && sp.Each.Blocked != "" && sp.Code != spool.CodeEachBlocked {
		all = append(all, spool.Stuck(spool.CodeEachBlocked, sp.Each.Blocked, sp.Each.Remedy))
	}
	for _, f := range sp.Fetchers {
		if c := f.Condition(); !c.OK() && (sp.Code != spool.CodeFetch || c.Reason != worst.Reason) {
			all = append(all, c)
		}
	}
	return all
}

// stuckUnclaimed returns the conditions of the files that stay in an outbox until an operator acts.
func stuckUnclaimed(sp httpapi.Spool) (all []spool.Condition) {
	for _, w := range slices.Concat(sp.Rejected, sp.Waiting) {
		if w.Status == httpapi.StatusStuck {
			all = append(all, w.Condition())
		}
	}
	return all
}
