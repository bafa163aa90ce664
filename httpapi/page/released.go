package page

import (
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
