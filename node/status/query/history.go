package query

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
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
	f, matches := withoutBraces(f)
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
			isWanted := matches(d) && (isFiltered || isReceiver(d))
			if !isWanted {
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

// withoutBraces removes a pattern that has braces from a filter, and returns a function that applies it instead.
// Version 0.5.0 takes braces literally, and would leave out its records without a gap.
func withoutBraces(f httpapi.HistoryFilter) (_ httpapi.HistoryFilter, matches func(httpapi.Delivery) bool) {
	var pattern spool.Pattern
	if parsed, err := spool.ParsePattern(f.Match); err == nil && strings.Contains(f.Match, "{") {
		pattern = parsed
		f.Match = ""
	}
	return f, func(d httpapi.Delivery) bool {
		return matchesEitherName(pattern, d.Name, d.PublishedAs)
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
					page, err := historyPage(ctx, c, &f, after, limit)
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
