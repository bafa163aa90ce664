package network

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// PutCollector registers a collector, and gives it a port if it has none.
func (m *Member) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	if err := m.checkNotOrphan(ctx, fsm.ClusterName(cluster), fsm.CollectorID(id)); err != nil {
		return httpapi.Registered{}, err
	}
	reg.Token = m.presentedToken(ctx, reg)
	body := fsm.CollectorPut{
		ID:        fsm.CollectorID(id),
		Cluster:   fsm.ClusterName(cluster),
		Node:      reg.Node,
		Address:   reg.Address,
		Port:      reg.Port,
		SkipPorts: reg.SkipPorts,
		PortStart: reg.PortStart,
		External:  reg.External,
		Token:     reg.Token,
	}
	if reg.External {
		every, err := time.ParseDuration(reg.Heartbeat)
		if err != nil || every < time.Second {
			return httpapi.Registered{}, fmt.Errorf("%w: heartbeat %q: want at least 1s", httpapi.ErrInvalid, reg.Heartbeat)
		}
		body.EveryMS = every.Milliseconds()
	}
	if got, absorbed := m.sites.AbsorbHeartbeat(ctx, body); absorbed {
		httpapi.TellIndex(ctx, got.Index)
		return got, nil
	}
	if err := cmp.Or(m.checkNode(ctx, body), checkTunnel(body)); err != nil {
		return httpapi.Registered{}, err
	}
	if reg.Worker {
		if err := m.createPool(ctx, body.Cluster); err != nil {
			return httpapi.Registered{}, err
		}
		reg.Worker = false // the pool exists now, and the leader need not check the right again
	}
	return m.register(ctx, body, func(ctx context.Context, c *httpapi.Client) (httpapi.Registered, error) {
		return c.PutCollector(ctx, cluster, id, reg)
	})
}

// checkNotOrphan rejects a new collector of a site that does not use this network's table. Senders would otherwise
// deliver the files of a mode-all cluster to only some of the collectors that the site's own network has.
func (m *Member) checkNotOrphan(ctx context.Context, cluster fsm.ClusterName, id fsm.CollectorID) error {
	token := m.host.ShownToken(ctx)
	if _, listed := m.tables.current().Clusters[cluster].Collector(id); token == "" || listed {
		return nil
	}
	if m.networkID() == "" { // the write would wait for the first leader, and so bypass this check
		return fmt.Errorf("%w: %w", httpapi.ErrNoLeader, errNoNetworkID)
	}
	return m.orphans.CheckAccepted(token, httpapi.SiteOf(ctx))
}

// presentedToken returns the id of the token to record with a collector. It returns "" if the token's
// record may be missing, because the registration matters more than the token id.
func (m *Member) presentedToken(ctx context.Context, reg httpapi.Registration) string {
	id := reg.Token
	if !httpapi.Forwarded(ctx) {
		id = m.host.ShownToken(ctx)
	}
	if m.peer.Status().Role.InRaft() && lacksToken(m.peer.FSM().View(), m.tables.index(), id) {
		return ""
	}
	return id
}

// lacksToken reports whether raft has no record of a token. A view that is behind the member's saved table is still
// replaying the log and does not know yet. A site that registers then must not lose the token id of its collector.
func lacksToken(view fsm.View, tableIndex uint64, id string) bool {
	return view.Table.Index >= tableIndex && !view.HasToken(id)
}

// checkNode rejects a registration for an unknown node, because no uploader would send to that
// collector. It skips external collectors, this node's own collectors, and forwarded requests,
// which the forwarding node has checked.
func (m *Member) checkNode(ctx context.Context, b fsm.CollectorPut) error {
	if b.External || httpapi.Forwarded(ctx) || b.Node == m.id.Get().NodeID {
		return nil
	}
	if old, known := m.peer.FSM().View().Table.Collector(b.ID); known && old.Node == b.Node {
		return nil
	}
	hint := "GET /v1/members lists all node ids"
	for _, one := range m.Members().Members {
		if one.NodeID == b.Node {
			return nil
		}
		if strings.EqualFold(one.Name, b.Node) {
			hint = "the id of that node is " + one.NodeID
		}
	}
	return fmt.Errorf("%w: the network has no node with the id %s: %s", httpapi.ErrInvalid, b.Node, hint)
}

// checkCluster rejects a registration that would take the id of a collector without a node from
// another cluster. The caller cannot prove that it owns the id, so the move is allowed only at the
// same address. Only the leader performs this check.
func (m *Member) checkCluster(b fsm.CollectorPut) error {
	if b.Node != "" || b.ID == "" || m.peer.Status().Role != consensus.RoleLeader {
		return nil
	}
	table := m.peer.FSM().View().Table
	if _, repeated := slices.BinarySearchFunc(table.Clusters[b.Cluster].Collectors, b.ID,
		func(c fsm.Collector, id fsm.CollectorID) int { return cmp.Compare(c.ID, id) }); repeated {
		return nil
	}
	old, known := table.Collector(b.ID)
	sameAddress := strings.EqualFold(old.Address, b.Address) && (b.Port == 0 || b.Port == old.Port)
	if !known || old.Node != "" || sameAddress {
		return nil
	}
	return message.Errorf("%w: inbox id %s belongs to %s in cluster %s; choose another id, or first run %s",
		httpapi.ErrConflict, b.ID, old.HostPort(), old.Cluster, message.RunOnMember("collectors rm", message.Word(string(b.ID))))
}

// checkTunnel rejects a registration with the address of another node's tunnel.
func checkTunnel(b fsm.CollectorPut) error {
	node, tunneled := fsm.TunnelNode(b.Address)
	if tunneled && (node != b.Node || !b.External) {
		return fmt.Errorf("%w: address %s is reserved for the tunnel of client node %s", httpapi.ErrInvalid, b.Address, node)
	}
	return nil
}

// register proposes a registration, locally or through the leader, and returns the result.
func (m *Member) register(ctx context.Context, body fsm.CollectorPut,
	call func(context.Context, *httpapi.Client) (httpapi.Registered, error)) (out httpapi.Registered, err error) {
	if err := m.checkCluster(body); err != nil {
		return httpapi.Registered{}, err
	}
	body.PortStart = cmp.Or(body.PortStart, m.cfg.Network.PortStart)
	res, err := m.Write(ctx, body, func(ctx context.Context, c *httpapi.Client) (err error) {
		out, err = call(ctx, c)
		return err
	})
	if err != nil {
		return httpapi.Registered{}, err
	}
	if out.ID == "" {
		out = httpapi.Registered{ID: string(res.Collector.ID), Port: res.Collector.Port, Index: res.Index}
	}
	return out, nil
}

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
	remedy := message.Format("remove unused inboxes with %s", message.RunOnMember("collectors rm"))
	switch {
	case isClient && ofNode >= maxSiteCollectors:
		return nil, message.Errorf("%w: this node has reached the limit of %d inboxes for a client node; %s, or move some to another site",
			httpapi.ErrForbidden, maxSiteCollectors, remedy)
	case isForOneSite && ofToken >= maxSiteCollectors:
		return nil, message.Errorf("%w: token %s of site %s has reached the limit of %d inboxes; %s, or give each machine its own invitation",
			httpapi.ErrForbidden, put.Token, site, maxSiteCollectors, remedy)
	case put.Token != "" && ofToken >= maxTokenCollectors:
		return nil, message.Errorf("%w: token %s has reached the limit of %d inboxes; %s, or use another token",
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
