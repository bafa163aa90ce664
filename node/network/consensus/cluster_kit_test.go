package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// cluster is a network of peers on an in-memory transport: a raft cluster, not a group of
// collectors. It does the work of package network: it publishes each peer's status by gossip and
// forwards bootstrap queries.
type cluster struct {
	*nodes
	names  map[string]string // id → name, for nodes without the default name
	serves sync.Map          // id → *Peer, for bootstrap queries from other goroutines
}

func inCluster(t *testing.T, test func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{nodes: newNodes(t, NewMemoryNetwork()), names: make(map[string]string)}
		useFaultyDisks(c.nodes) // keeps the stores in memory
		defer func() {          // also after a failure, which would otherwise end in a deadlock panic
			for id := range c.by {
				c.stop(id)
			}
		}()
		test(t, c)
	})
}

// start opens a node; expect 0 means that it only joins.
func (c *cluster) start(id string, expect int) *Peer {
	c.t.Helper()
	cfg := c.config(id)
	cfg.Expect = expect
	cfg.Ask = c.ask
	if name := c.names[id]; name != "" {
		cfg.Name = name
	}
	p, err := Open(c.t.Context(), cfg)
	if err != nil {
		c.t.Fatalf("open %s: %v", id, err)
	}
	c.by[id] = p
	c.serves.Store(id, p)
	c.gossip.set(voters.Member{
		ID: id, Name: cfg.Name, Raft: p.Addr(), HTTP: "http-" + id, Expect: expect,
		HasState: p.hasState(), Alive: true, Since: time.Now(),
	})
	go c.publishStatus(id, p)
	return p
}

// publishStatus copies a peer's status to gossip until the peer closes.
func (c *cluster) publishStatus(id string, p *Peer) {
	for {
		changed := p.Changed()
		s := p.Status()
		c.updateGossip(id, func(m *voters.Member) { m.HasState, m.NetworkID = s.HasState, s.NetworkID })
		select {
		case <-changed:
		case <-p.ctx.Done():
			return
		}
	}
}

// updateGossip modifies a node's gossip entry. It signals only a real change.
func (c *cluster) updateGossip(id string, update func(*voters.Member)) {
	for _, m := range c.gossip.Members() {
		if m.ID != id {
			continue
		}
		was := m
		update(&m)
		if m.Alive != was.Alive {
			m.Since = time.Now()
		}
		if m != was {
			c.gossip.set(m)
		}
	}
}

func (c *cluster) ask(_ context.Context, http string, q voters.Query) (voters.Answer, error) {
	p, ok := c.serves.Load(strings.TrimPrefix(http, "http-"))
	if !ok || p.(*Peer).ctx.Err() != nil {
		return voters.Answer{}, errors.New("connection refused")
	}
	return p.(*Peer).Answer(q), nil
}

// kill stops a node at once. Gossip notices a second later.
func (c *cluster) kill(id string) {
	var was voters.Member
	c.updateGossip(id, func(m *voters.Member) { was = *m })
	c.stop(id) // also updates gossip, which the next line undoes
	c.gossip.set(was)
	time.Sleep(time.Second)
	c.updateGossip(id, func(m *voters.Member) { m.Alive = false })
}

// leave announces that a node is leaving, and stops the node once it is removed.
func (c *cluster) leave(id string) {
	c.t.Helper()
	c.updateGossip(id, func(m *voters.Member) { m.Leaving = true })
	c.until(10*time.Second, id+" to be removed", func() bool {
		return c.leader() != nil && !strings.Contains(c.shape(), id) && !slices.Contains(c.catalogue(), id)
	})
	c.stop(id)
	c.updateGossip(id, func(m *voters.Member) { m.Leaving = true })
}

// leader returns the current leader, or nil.
func (c *cluster) leader() *Peer {
	for _, p := range c.by {
		if p.Status().Role == RoleLeader {
			return p
		}
	}
	return nil
}

// shape returns the leader's configuration, such as "n1 n2 n3 (n4)". Nonvoters are in parentheses.
func (c *cluster) shape() string {
	p := c.leader()
	if p == nil {
		return ""
	}
	var all []string
	for _, s := range p.Servers() {
		if s.Voter {
			all = append(all, s.ID)
		}
	}
	for _, s := range p.Servers() {
		if !s.Voter {
			all = append(all, "("+s.ID+")")
		}
	}
	return strings.Join(all, " ")
}

func (c *cluster) catalogue() []string {
	var ids []string
	if p := c.leader(); p != nil {
		for _, n := range p.FSM().View().Nodes {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// until waits for a condition, on the fake clock.
func (c *cluster) until(limit time.Duration, what string, ok func() bool) {
	c.t.Helper()
	start := time.Now()
	nodetest.Within(c.t, limit, what, func() (bool, string) {
		if done := ok(); done || time.Since(start) <= limit { // only a timeout prints the state, which is costly
			return done, ""
		}
		return false, c.shape() + "\n" + c.state()
	})
}

func (c *cluster) state() string {
	text := ""
	for id, p := range c.by {
		text += fmt.Sprintf("%s: %+v\n", id, p.Status())
	}
	if p := c.leader(); p != nil {
		text += fmt.Sprintf("reasons: %v\ncatalogue: %v\n", p.Reasons(), c.catalogue())
	}
	return text
}

// awaitShape waits for a shape.
func (c *cluster) awaitShape(limit time.Duration, want string) {
	c.t.Helper()
	c.until(limit, "shape "+want, func() bool { return c.shape() == want })
}

// keepsShape checks that the shape does not change for d.
func (c *cluster) keepsShape(d time.Duration, want string) {
	c.t.Helper()
	for range 20 {
		time.Sleep(d / 20)
		if got := c.shape(); got != want {
			c.t.Fatalf("the shape %s has become %s\n%s", want, got, c.state())
		}
	}
}
