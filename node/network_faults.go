package node

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

// withNetworkFault adds the network's lasting fault to the node's troubles. It replaces the
// trouble that says the node is waiting for its network.
func (n *Node) withNetworkFault(all []trouble) []trouble {
	fault, found := n.network.Fault()
	if !found {
		return all
	}
	t := n.networkTrouble(fault.Reason, fault.Remedy)
	t.status = httpapi.StatusStuck
	return append(slices.DeleteFunc(all, func(other trouble) bool { return other.cause == t.cause }), t)
}

// withLoopbackFaults completes the troubles of a spool. An inbox is stuck if other hosts cannot reach
// its loopback address, and so is a failing queue for such a collector on another host.
func withLoopbackFaults(check network.LoopbackCheck, s httpapi.Spool, ts []trouble) []trouble {
	for i, t := range ts {
		if fault, found := queueLoopbackFault(check, t.name); found && t.kind == "queue" {
			ts[i].status, ts[i].cause, ts[i].reason, ts[i].remedy = httpapi.StatusStuck, fault.Reason, fault.Reason, fault.Remedy
		}
	}
	if s.Inbox == nil {
		return ts
	}
	if fault, found := check.Own(fsm.ClusterName(s.Inbox.Cluster), fsm.CollectorID(s.Inbox.Collector)); found {
		ts = append(ts, trouble{kind: string(s.Kind), name: s.Name, cause: fault.Reason, status: httpapi.StatusStuck, reason: fault.Reason, remedy: fault.Remedy})
	}
	return ts
}

// markLoopbackQueues does the same for a list of queues, and applies tokenRemedy.
func markLoopbackQueues(check network.LoopbackCheck, queues []httpapi.Queue) {
	for i, q := range queues {
		queues[i].Remedy = tokenRemedy(check.Table(), q.Queue, q.Reason, q.Remedy)
		if fault, found := queueLoopbackFault(check, q.Queue); found && q.Status != httpapi.StatusOK {
			queues[i].Status, queues[i].Reason, queues[i].Remedy = httpapi.StatusStuck, fault.Reason, fault.Remedy
		}
	}
}

func queueLoopbackFault(check network.LoopbackCheck, queue string) (network.Fault, bool) {
	cluster, collector, _ := httpapi.CutQueueName(queue)
	return check.Remote(fsm.ClusterName(cluster), fsm.CollectorID(collector))
}
