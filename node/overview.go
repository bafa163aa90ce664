package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/network"
)

const (
	// overviewTime is the timeout for querying all nodes.
	overviewTime = 4 * time.Second
	// lostTime is the timeout for a node that gossip cannot reach.
	lostTime = time.Second
)

// overview queries all nodes. It implements [httpapi.Overview].
type overview struct{ *Node }

// answer is another node's response or error.
type answer[T any] struct {
	network.Other
	said T
	err  error
}

// askOthers queries the other nodes concurrently. If one response is enough, it queries them in turn
// until one responds.
func askOthers[T any](ctx context.Context, n *network.Network, ask func(context.Context, *httpapi.Client) (T, error)) (answers []answer[T], spokeForAll bool) {
	ctx, cancel := context.WithTimeout(ctx, overviewTime)
	defer cancel()
	others, oneIsEnough := n.Others()
	answers = make([]answer[T], len(others))
	if oneIsEnough {
		for i, o := range others {
			if answers[i] = askOne(ctx, o, ask); answers[i].err == nil {
				return answers[i : i+1], true
			}
		}
		return answers, true
	}
	var wg sync.WaitGroup
	for i, o := range others {
		wg.Go(func() { answers[i] = askOne(ctx, o, ask) })
	}
	wg.Wait()
	return answers, false
}

func askOne[T any](ctx context.Context, o network.Other, ask func(context.Context, *httpapi.Client) (T, error)) answer[T] {
	a := answer[T]{Other: o, err: errors.New(o.Why)}
	if o.Client == nil {
		return a
	}
	if o.Lost {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lostTime)
		defer cancel()
	}
	a.said, a.err = ask(ctx, o.Client)
	return a
}

// problem returns why a node did not respond, or "" if it did.
func (a answer[T]) problem() string {
	refused, _ := errors.AsType[*httpapi.Problem](a.err)
	switch {
	case a.err == nil:
		return ""
	case errors.Is(a.err, httpapi.ErrNotFound), errors.Is(a.err, httpapi.ErrMethod):
		return "it is of an older version, which can't tell"
	case refused != nil:
		return "it refuses: " + cmp.Or(refused.Detail, refused.Title)
	case errors.Is(a.err, context.DeadlineExceeded):
		return "it does not answer in time"
	}
	return a.err.Error()
}

// SpoolsOfAll implements httpapi.Overview.
func (o overview) SpoolsOfAll(ctx context.Context) []httpapi.NodeSpools {
	own := httpapi.NodeSpools{Name: o.cfg.Name, NodeID: o.id.Get().NodeID, Spools: o.Spools().Spools}
	all := []httpapi.NodeSpools{own}
	answers, forAll := askOthers(ctx, o.network, func(ctx context.Context, c *httpapi.Client) (httpapi.Spools, error) {
		if o.cfg.Kind() == config.KindClient {
			return c.SpoolsOfAll(ctx)
		}
		return c.Spools(ctx)
	})
	for _, a := range answers {
		if forAll && len(a.said.Nodes) > 0 {
			all = append(all, a.said.Nodes...)
			continue
		}
		all = append(all, httpapi.NodeSpools{Name: a.Name, NodeID: a.NodeID, Error: a.problem(), Spools: append([]httpapi.Spool{}, a.said.Spools...)})
	}
	return byName(all, func(n httpapi.NodeSpools) (name, id string) { return n.Name, n.NodeID })
}

// Survey implements page.Network. A client node reports itself and one of its servers.
func (o overview) Survey(ctx context.Context) []page.Seen {
	queues, _ := o.Queues(ctx) // it never fails
	all := []page.Seen{{Name: o.cfg.Name, NodeID: o.id.Get().NodeID, Status: o.Status(), Spools: o.Spools().Spools, Queues: queues.Queues}}
	answers, _ := askOthers(ctx, o.network, func(ctx context.Context, c *httpapi.Client) (said page.Seen, err error) {
		var spools httpapi.Spools
		var queues httpapi.QueueList
		var noStatus, noSpools, noQueues error
		var wg sync.WaitGroup
		wg.Go(func() { said.Status, noStatus = c.Status(ctx) })
		wg.Go(func() { spools, noSpools = c.Spools(ctx) })
		wg.Go(func() { queues, noQueues = c.Queues(ctx) })
		wg.Wait()
		said.Spools, said.Queues = spools.Spools, queues.Queues
		return said, cmp.Or(noStatus, noSpools, noQueues)
	})
	for _, a := range answers {
		a.said.Name, a.said.NodeID = cmp.Or(a.said.Status.Name, a.Name), cmp.Or(a.NodeID, a.said.Status.NodeID)
		a.said.Error, a.said.Unasked = a.problem(), a.Client == nil
		all = append(all, a.said)
	}
	return all
}

// At implements httpapi.Overview.
func (o overview) At(ctx context.Context, node string, change bool) (*httpapi.Client, error) {
	if node == o.cfg.Name || node == o.id.Get().NodeID {
		return nil, nil
	}
	if change {
		if err := o.access.AuthorizeForward(ctx, node); err != nil {
			return nil, err
		}
	}
	others, _ := o.network.Others()
	for _, other := range others {
		if node != other.Name && node != other.NodeID {
			continue
		}
		if other.Client == nil {
			return nil, fmt.Errorf("%w: node %s: %s", httpapi.ErrUnavailable, node, other.Why)
		}
		return other.Client, nil
	}
	return nil, fmt.Errorf("%w: node %s", httpapi.ErrNotFound, node)
}

// byName sorts per-node results by name. all[0] is this node, and other nodes' entries for it are
// removed.
func byName[T any](all []T, of func(T) (name, id string)) []T {
	_, own := of(all[0])
	rest := slices.DeleteFunc(all[1:], func(one T) bool {
		_, id := of(one)
		return id == own
	})
	all = all[:1+len(rest)]
	slices.SortFunc(all, func(a, b T) int {
		aName, aID := of(a)
		bName, bID := of(b)
		return cmp.Or(httpapi.CompareNames(aName, bName), cmp.Compare(aID, bID))
	})
	return all
}

// onceEach removes duplicate nodes and prefers an entry without an error. A node that others report
// as unreachable may have responded itself.
func onceEach(all []httpapi.TracedNode) (nodes []httpapi.TracedNode) {
	for _, n := range all {
		i := slices.IndexFunc(nodes, func(one httpapi.TracedNode) bool { return one.NodeID == n.NodeID && n.NodeID != "" })
		if i < 0 {
			nodes = append(nodes, n)
		} else if i > 0 && n.Error == "" { // the first is this node
			nodes[i] = n
		}
	}
	return nodes
}

// namePeers replaces peer ids with the names that other nodes reported.
func namePeers(t httpapi.Trace) {
	names := map[string]string{}
	for _, n := range t.Nodes {
		if n.NodeID != "" { // a static table has no node ids
			names[n.NodeID] = n.Name
		}
	}
	for i, s := range t.Steps {
		t.Steps[i].Peer = cmp.Or(names[s.Peer], s.Peer)
	}
}

// Trace implements httpapi.Overview.
func (o overview) Trace(ctx context.Context, name string, local bool) httpapi.Trace {
	var out httpapi.Trace
	if name == "" {
		out = o.latestHere(ctx)
	} else {
		out = o.traceHere(ctx, name)
	}
	if local {
		return out
	}
	answers, forAll := askOthers(ctx, o.network, func(ctx context.Context, c *httpapi.Client) (httpapi.Trace, error) {
		return c.Trace(ctx, name, o.cfg.Kind() != config.KindClient)
	})
	for _, a := range answers {
		out.Steps = append(out.Steps, a.said.Steps...)
		switch {
		case a.err == nil && (forAll || len(a.said.Nodes) > 0):
			out.Nodes = append(out.Nodes, a.said.Nodes...)
		default:
			out.Nodes = append(out.Nodes, httpapi.TracedNode{Name: a.Name, NodeID: a.NodeID, Error: a.problem()})
		}
	}
	out.Nodes = byName(onceEach(out.Nodes), func(n httpapi.TracedNode) (name, id string) { return n.Name, n.NodeID })
	out.Nodes = involvedNodes(out)
	namePeers(out)
	sortSteps(out.Steps)
	if name == "" {
		out.Steps = out.Steps[max(0, len(out.Steps)-latestSteps):]
	}
	return out
}
