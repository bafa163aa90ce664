package page

import (
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// listOf returns the list of a node, with the problems that an older version does not list.
func (s *survey) listOf(n *NodeReport) []httpapi.ListedProblem {
	list := n.Problems
	if list == nil {
		list = n.inferProblems(s.expectations())
	}
	isPause := func(p httpapi.ListedProblem) bool { return p.Code == spool.CodePaused && p.Kind != httpapi.SourceSite }
	if len(n.Status.Pauses) > 0 && !slices.ContainsFunc(list, isPause) { // version 0.7.0 omits the pause of an empty queue
		p := httpapi.ListedProblem{ID: n.id() + " pauses", Severity: spool.SeverityNotice, Kind: httpapi.SourceNode, Name: n.Name}
		p.SetCondition(spool.Waiting(spool.CodePaused, "an operator has set a pause", ""))
		list = append(slices.Clip(list), p)
	}
	return list
}

// inferProblems returns the list of a node of version 0.6.0 or older, without sites, clusters and pauses. Such a node
// and its spools repeat the worst condition of their parts, so each condition is listed only for the innermost part.
// Version 0.4.0 and older do not report where a condition comes from, so their repetitions are listed too. expectations
// has the results that count for the network.
func (n NodeReport) inferProblems(expectations []httpapi.Expectation) (all []httpapi.ListedProblem) {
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
	for _, e := range n.Status.Expectations {
		counts := slices.ContainsFunc(expectations, func(other httpapi.Expectation) bool {
			return other.Name == e.Name && other.State == e.State
		})
		if counts && !e.Condition().OK() {
			add(httpapi.SourceExpect, e.Name, e.Condition())
		}
	}
	for _, q := range n.Queues {
		isPaused := q.Status == httpapi.StatusWaiting && slices.ContainsFunc(n.Status.Pauses, func(p httpapi.Pause) bool { return covers(p, q) })
		if affectsFiles(q) && !q.Condition().OK() && !isPaused {
			add(httpapi.SourceQueue, q.Queue, q.Condition())
		}
	}
	for _, sp := range n.Spools {
		if deadLetters(sp) > 0 {
			add(string(sp.Kind), sp.Name, spool.Stuck(spool.CodeDeadLetters, "it has dead letters", "review why the files failed, fix the cause, and then retry or remove them"))
		}
		for _, c := range ownConditions(sp) {
			if p := add(string(sp.Kind), sp.Name, c); sp.Kind == httpapi.KindOutbox {
				p.Files = sp.Queued + sp.InFlight
				p.OldestS = sp.OldestS
			}
		}
	}
	return all
}

// repeatsSpool reports whether the node's condition equals the condition of one of its spools or queues.
func (n NodeReport) repeatsSpool() bool {
	st := n.Status
	if st.Source == httpapi.SourceNode {
		return st.Code == spool.CodeUnregistered && st.Status == httpapi.StatusStuck
	}
	return st.Source != ""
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
