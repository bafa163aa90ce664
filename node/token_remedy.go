package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
)

// tokenRemedy returns the remedy for a queue. If the token of the collector's node is rejected, it
// names every cluster that this node collects for, because a new token replaces all scopes.
// Otherwise it returns remedy unchanged.
func tokenRemedy(table fsm.Table, queue, reason, remedy string) string {
	if !strings.HasPrefix(reason, transfer.CodeTokenOver+":") {
		return remedy
	}
	_, id, _ := httpapi.CutQueueName(queue)
	failing, listed := table.Collector(fsm.CollectorID(id))
	if !listed {
		return remedy
	}
	var flags []string
	for name, cluster := range table.Clusters {
		if slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool { return c.Node == failing.Node }) {
			flags = append(flags, "--collect "+string(name))
		}
	}
	slices.Sort(flags)
	return fmt.Sprintf("to keep the collector, give its node a token from `bucket-relay token new %s`, and add the other scopes of its current token, such as --send; "+
		"otherwise run `bucket-relay collectors rm %s`. Its queued files are kept", strings.Join(flags, " "), id)
}

// setTokenRemedies applies tokenRemedy to the targets and the troubles of a spool.
func setTokenRemedies(table fsm.Table, targets []httpapi.Target, ts []trouble) {
	for i, t := range targets {
		targets[i].Remedy = tokenRemedy(table, t.Cluster+"@"+t.Collector, t.Reason, t.Remedy)
	}
	for i, t := range ts {
		if t.kind == "queue" {
			ts[i].remedy = tokenRemedy(table, t.name, t.reason, t.remedy)
		}
	}
}
