package network

import (
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// maxSiteCollectors limits the collectors of a client node with a token. It also limits the collectors
	// of all nodes that share a token that names a site.
	maxSiteCollectors = 256
	// maxTokenCollectors limits the collectors of a token that names no site, or is for workers. A whole fleet may share it.
	maxTokenCollectors = 20_000
)

// quota limits the collectors that the holder of a token can add to the table. The leader checks it before
// it proposes a registration, because the result of a command in the log must never change.
// The zero value is ready for use. Safe for concurrent use.
type quota struct {
	mu      sync.Mutex
	pending []*fsm.CollectorPut // admitted, but possibly not in the table yet
}

// admit returns ErrForbidden if a registration would exceed a limit. site is the name in the caller's token,
// or "". After a nil error, the caller must call done when the proposal has ended.
//
// A node may always repeat a registration, so a collector that is in the table keeps working.
func (q *quota) admit(state *fsm.FSM, put fsm.CollectorPut, site string) (done func(), err error) {
	isClient := keyring.IsClient(put.Node)
	old, listed := state.Collector(put.ID)
	isRepeated := listed && old.Node == put.Node
	isExempt := put.Token == "" && !isClient
	if isRepeated || isExempt {
		return func() {}, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	ofNode, ofToken := q.countLocked(state.View().Table, put)
	grant, _ := state.View().Table.Grant(put.Token)
	isForOneSite := put.Token != "" && site != "" && !grant.IsForWorkers()
	remedy := message.Format("remove unused collectors with %s", message.RunOnMember("collectors rm"))
	switch {
	case isClient && ofNode >= maxSiteCollectors:
		return nil, message.Errorf("%w: this node has reached the limit of %d collectors for a client node; %s, or move some to another site",
			httpapi.ErrForbidden, maxSiteCollectors, remedy)
	case isForOneSite && ofToken >= maxSiteCollectors:
		return nil, message.Errorf("%w: token %s of site %s has reached the limit of %d collectors; %s, or give each machine its own invitation",
			httpapi.ErrForbidden, put.Token, site, maxSiteCollectors, remedy)
	case put.Token != "" && ofToken >= maxTokenCollectors:
		return nil, message.Errorf("%w: token %s has reached the limit of %d collectors; %s, or use another token",
			httpapi.ErrForbidden, put.Token, maxTokenCollectors, remedy)
	}
	q.pending = append(q.pending, &put)
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.pending = slices.DeleteFunc(q.pending, func(p *fsm.CollectorPut) bool { return p == &put })
	}, nil
}

// countLocked counts the other collectors with the node and with the token of put, including pending ones.
func (q *quota) countLocked(table fsm.Table, put fsm.CollectorPut) (ofNode, ofToken int) {
	byNode := map[fsm.CollectorID]bool{}
	byToken := map[fsm.CollectorID]bool{}
	add := func(id fsm.CollectorID, node, token string) {
		if id != put.ID && node == put.Node {
			byNode[id] = true
		}
		if id != put.ID && token == put.Token {
			byToken[id] = true
		}
	}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			add(c.ID, c.Node, c.Token)
		}
	}
	for _, p := range q.pending {
		add(p.ID, p.Node, p.Token)
	}
	return len(byNode), len(byToken)
}
