package query

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// historyInMemory is the number of records that the pages of all members, or of all sites, hold together.
	historyInMemory = 50_000
	minHistoryPage  = 50
	// pageResponseTime is how long a node may work on a page. Time on the link does not count.
	pageResponseTime = 2 * queryTimeout
	// maxSiteQueries limits the sites that are queried at the same time.
	maxSiteQueries = 32
)

// History lists the deliveries of all nodes. Safe for concurrent use.
type History struct {
	HistoryReader
	overview *Overview
}

// History returns the history of all nodes. own reads this node's records.
func (o *Overview) History(own HistoryReader) *History { return &History{own, o} }

// Deliveries yields the deliveries of all nodes, oldest first and each once. The second result may be called
// after the sequence has ended, and reports the nodes that failed.
func (h *History) Deliveries(ctx context.Context, f httpapi.HistoryFilter) (iter.Seq[httpapi.Delivery], func() []httpapi.HistoryNode) {
	var nodes []httpapi.HistoryNode // this node first
	all := func(yield func(httpapi.Delivery) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		others, oneIsEnough := h.overview.cfg.Network.Others()
		var sources []deliverySource
		var unqueried []httpapi.HistoryNode // the nodes behind a server, or the sites that are left out and the nodes that have left
		if oneIsEnough {
			next, stop := iter.Pull(fromServer(ctx, others, f, &unqueried))
			defer stop()
			sources = append(sources, next)
			others = nil
		} else {
			others, unqueried = h.selectNodes(ctx, others, f)
			unqueried = append(unqueried, h.retiredNodes(f)...)
		}
		nodes = make([]httpapi.HistoryNode, 1+len(others))
		sources = append(sources, h.sources(ctx, others, f, nodes)...)
		names := h.NodeNames()
		collectors := h.overview.cfg.Viewer.View().Names()
		isReceiver := receiverFilter(f.To, names)
		for d := range mergeByTime(sources) {
			isFiltered := oneIsEnough && d.RecordedBy != h.Name // by the server, which knows more names
			d.Receiver = receiverOf(d, names, collectors)
			if !isFiltered && !isReceiver(d) {
				continue
			}
			d.CollectorName = collectorNameOf(d, collectors)
			for i, hop := range d.ClaimedHops {
				d.ClaimedHops[i] = cmp.Or(names[hop], hop)
			}
			d.Sender = cmp.Or(names[d.Sender], d.Sender) // another node may know only the id
			if !yield(d) {
				return
			}
		}
		nodes = append(nodes, unqueried...)
	}
	return all, func() []httpapi.HistoryNode {
		return sortByName(slices.Clone(nodes), func(n httpapi.HistoryNode) (name, id string) { return n.Name, n.NodeID })
	}
}

// matchesEitherName reports whether a pattern matches a file's name, or the other name that an inbox has given it.
func matchesEitherName(pattern spool.Pattern, name, publishedAs string) bool {
	return pattern.Matches(name) || (publishedAs != "" && pattern.Matches(publishedAs))
}

// sources fetches the first page of this node and of the others concurrently. Each source reports to
// its element of nodes.
func (h *History) sources(
	ctx context.Context, others []network.Other, f httpapi.HistoryFilter, nodes []httpapi.HistoryNode,
) []deliverySource {
	memberLimit, siteLimit := pageLimits(others)
	sources := make([]deliverySource, len(nodes))
	var wg sync.WaitGroup
	open := func(i int, name, id string, fetch func(after string) (httpapi.HistoryPage, string)) {
		wg.Go(func() {
			first, failure := fetch("")
			if failure != "" {
				first = httpapi.HistoryPage{Node: httpapi.HistoryNode{Name: name, NodeID: id, Gap: failure}}
			}
			sources[i] = pagedSource(first, &nodes[i], fetch)
		})
	}
	open(0, h.Name, h.NodeID, func(after string) (httpapi.HistoryPage, string) { return h.ownPage(ctx, f, after, memberLimit) })
	slots := make(chan struct{}, maxSiteQueries)
	for i, other := range others {
		isSite := other.Client == nil
		f := f // each source changes its own copy
		limit := memberLimit
		if isSite { // it may not know the name that the members list it under
			f.To = ""
			limit = siteLimit
		}
		var pages sitePages
		open(1+i, other.Name, other.NodeID, func(after string) (httpapi.HistoryPage, string) {
			if isSite {
				slots <- struct{}{}
				defer func() { <-slots }()
				other.Client, _ = h.overview.cfg.SiteClient(other.NodeID) // without a client, Why applies
			}
			resp := queryOne(httpapi.WithResponseTime(ctx, pageResponseTime),
				other, func(ctx context.Context, c *httpapi.Client) (httpapi.HistoryPage, error) {
					page, err := c.HistoryPage(ctx, f, after, limit)
					if err != nil || !isSite {
						return page, err
					}
					return page, pages.admit(page)
				})
			other.Lost = other.Lost && resp.err != nil
			if isSite {
				attribute(&resp.value, other)
			}
			return resp.value, resp.failure()
		})
	}
	wg.Wait()
	return sources
}

// pageLimits returns the page sizes of members and of sites. Each group shares historyInMemory. A member lists all
// sites for each page, so its pages must not shrink as the fleet grows.
func pageLimits(others []network.Other) (member, site int) {
	share := func(nodes int) int { return min(max(historyInMemory/nodes, minHistoryPage), httpapi.MaxHistoryPage) }
	members := 1
	for _, other := range others {
		if other.Client != nil {
			members++
		}
	}
	return share(members), share(1 + len(others))
}

// ownPage returns a page of this node, or why it cannot. It has the same time limit as another node, so
// that a hung disk does not hide the records of the other nodes.
func (h *History) ownPage(ctx context.Context, f httpapi.HistoryFilter, after string, limit int) (_ httpapi.HistoryPage, failure string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan response[httpapi.HistoryPage], 1)
	go func() { // outlives the call only while a read hangs
		page, err := h.Page(ctx, f, after, limit)
		done <- response[httpapi.HistoryPage]{value: page, err: err}
	}()
	select {
	case resp := <-done:
		return resp.value, resp.failure()
	case <-time.After(pageResponseTime):
		return httpapi.HistoryPage{}, "did not read its history in time; check the disk of its data_dir"
	}
}

// attribute replaces the name under which a site has listed its records with the name that the members
// know it by. It keeps the sender of a file that came with a token, because the site's own name may equal
// another site's name.
func attribute(page *httpapi.HistoryPage, site network.Other) {
	for i := range page.Deliveries {
		d := &page.Deliveries[i]
		d.CollectorName = ""
		d.RecordedBy = site.Name
		if d.Receiver == page.Node.Name {
			d.Receiver = site.Name
		}
		if d.Token == "" && d.Sender != "" && d.Sender == page.Node.Name {
			d.Sender = site.Name
		}
	}
	page.Node.Name = site.Name
	page.Node.NodeID = site.NodeID
}

// serverTimeout limits the check whether a server responds.
const serverTimeout = 5 * time.Second

var errStopped = errors.New("the reader has stopped")

// fromServer yields the deliveries that the first responding server lists for all nodes. It then sets
// *nodes to those nodes, or to the servers that failed.
func fromServer(
	ctx context.Context, servers []network.Other, f httpapi.HistoryFilter, nodes *[]httpapi.HistoryNode,
) iter.Seq[httpapi.Delivery] {
	return func(yield func(httpapi.Delivery) bool) {
		started := false
		for _, server := range servers {
			resp := queryOne(ctx, server, func(ctx context.Context, c *httpapi.Client) ([]httpapi.HistoryNode, error) {
				if _, err := c.HistoryPage(httpapi.WithResponseTime(ctx, serverTimeout), httpapi.HistoryFilter{}, "", 1); err != nil {
					return nil, err // the stream has no such timeout
				}
				return c.History(ctx, f, func(d httpapi.Delivery) error {
					if started = true; !yield(d) {
						return errStopped
					}
					return nil
				})
			})
			if resp.err == nil {
				*nodes = resp.value
				return
			}
			*nodes = append(*nodes, httpapi.HistoryNode{Name: server.Name, NodeID: server.NodeID, Gap: resp.failure()})
			if started { // another server would repeat deliveries
				return
			}
		}
	}
}

// retiredNodes returns an entry for each node that may have received selected files, and has left the network with its
// records. A former sender needs none, because the collectors have recorded its deliveries. The entries have no gap,
// because no operator could close such a gap.
func (h *History) retiredNodes(f httpapi.HistoryFilter) (nodes []httpapi.HistoryNode) {
	isReceiver := receiverFilter(f.To, h.NodeNames())
	byName := map[string]httpapi.HistoryNode{}
	for _, inbox := range h.overview.cfg.Network.RetiredInboxes() {
		isInCluster := f.Cluster == "" || f.Cluster == inbox.Cluster
		isSelected := isInCluster && isReceiver(httpapi.Delivery{Cluster: inbox.Cluster, Collector: inbox.ID, Receiver: inbox.Node})
		if !isSelected || inbox.Left.Before(f.Since) {
			continue
		}
		if known, found := byName[inbox.Node]; !found || inbox.Left.After(*known.Left) {
			byName[inbox.Node] = httpapi.HistoryNode{Name: inbox.Node, Left: bound(inbox.Left)}
		}
	}
	for _, node := range byName {
		nodes = append(nodes, node)
	}
	return nodes
}

// deliverySource returns the next record of a node, oldest first. ok is false at the end.
type deliverySource func() (d httpapi.Delivery, ok bool)

// pagedSource returns the source of a node whose first page is given. fetch returns a later page, or why it
// cannot. The source keeps *node up to date.
func pagedSource(
	page httpapi.HistoryPage,
	node *httpapi.HistoryNode,
	fetch func(after string) (_ httpapi.HistoryPage, failure string),
) deliverySource {
	*node = page.Node
	return func() (d httpapi.Delivery, ok bool) {
		for len(page.Deliveries) == 0 && page.Next != "" {
			var failure string
			if page, failure = fetch(page.Next); failure != "" {
				page = httpapi.HistoryPage{Node: httpapi.HistoryNode{Gap: "listed only a part of its history: " + failure}}
			}
			node.Missed += page.Node.Missed
			node.Gaps = append(node.Gaps, page.Node.Gaps...)
			addGap(node, page.Node.Gap)
		}
		if len(page.Deliveries) > 0 {
			d = page.Deliveries[0]
			page.Deliveries = page.Deliveries[1:]
			return d, true
		}
		return d, false
	}
}

func addGap(node *httpapi.HistoryNode, gap string) {
	if node.Gap != "" && gap != "" {
		node.Gap += "; "
	}
	node.Gap += gap
}

// mergeByTime yields the records of all sources by time, and leaves out the second record of a delivery. A
// source is not called again after its end.
func mergeByTime(sources []deliverySource) iter.Seq[httpapi.Delivery] {
	return func(yield func(httpapi.Delivery) bool) {
		var next heads
		for i, source := range sources {
			if d, ok := source(); ok {
				heap.Push(&next, &head{d, source, i})
			}
		}
		var pairs pairing
		for len(next) > 0 {
			first := next[0]
			pairs.add(first.Delivery, first.index)
			if !pairs.release(maxHeld, yield) {
				return
			}
			var ok bool
			first.Delivery, ok = first.source()
			if ok {
				heap.Fix(&next, 0)
			} else {
				heap.Pop(&next)
			}
		}
		pairs.release(0, yield)
	}
}

// head is the next record of a source.
type head struct {
	httpapi.Delivery
	source deliverySource
	index  int // of the source
}

// heads implements heap.Interface, with the oldest record first.
type heads []*head

func (h heads) Len() int           { return len(h) }
func (h heads) Less(i, j int) bool { return h[i].Time.Before(h[j].Time) }
func (h heads) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *heads) Push(x any)        { *h = append(*h, x.(*head)) }

func (h *heads) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
