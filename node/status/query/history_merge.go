package query

import (
	"container/heap"
	"fmt"
	"iter"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
		if node.Missed > 0 && len(node.Gaps) == 0 { // version 0.4.0 reports no periods
			addGap(node, fmt.Sprintf("failed to record events that may belong to the period (%d)", node.Missed))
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
