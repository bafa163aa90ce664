package query

import (
	"container/heap"
	"crypto/sha256"
	"fmt"
	"iter"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// deliverySource returns the next record of a node, oldest first. ok is false at the end.
type deliverySource func() (d httpapi.Delivery, ok bool)

// pagedSource returns the source of a node whose first page is given. fetch returns a later page, or why it
// cannot. The source keeps *node up to date.
func pagedSource(page httpapi.HistoryPage, node *httpapi.HistoryNode, fetch func(after string) (_ httpapi.HistoryPage, failure string)) deliverySource {
	*node = page.Node
	return func() (d httpapi.Delivery, ok bool) {
		for len(page.Deliveries) == 0 && page.Next != "" {
			var failure string
			if page, failure = fetch(page.Next); failure != "" {
				page = httpapi.HistoryPage{Node: httpapi.HistoryNode{Gap: "listed only a part of its history: " + failure}}
			}
			node.Missed, node.Gaps = node.Missed+page.Node.Missed, append(node.Gaps, page.Node.Gaps...)
			addGap(node, page.Node.Gap)
		}
		if len(page.Deliveries) > 0 {
			d, page.Deliveries = page.Deliveries[0], page.Deliveries[1:]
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

// mergeByTime yields the records of all sources by time, and leaves out the second record of a delivery. It
// holds one record per source. A source is not called again after its end.
func mergeByTime(sources []deliverySource) iter.Seq[httpapi.Delivery] {
	return func(yield func(httpapi.Delivery) bool) {
		var next heads
		for _, source := range sources {
			if d, ok := source(); ok {
				heap.Push(&next, &head{d, source})
			}
		}
		var seen recentSet
		for len(next) > 0 {
			first := next[0]
			if seen.add(first.Delivery) && !yield(first.Delivery) {
				return
			}
			var ok bool
			if first.Delivery, ok = first.source(); ok {
				heap.Fix(&next, 0)
			} else {
				heap.Pop(&next)
			}
		}
	}
}

// head is the next record of a source.
type head struct {
	httpapi.Delivery
	source deliverySource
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

// recentDeliveries is how many deliveries a recentSet remembers at least. Clock skew or a lost receipt
// separates the two records of a delivery. If more deliveries lie between them, both are listed.
const recentDeliveries = 200_000

// recentSet remembers the latest deliveries in two generations.
type recentSet struct{ current, previous map[[12]byte]struct{} }

// add reports whether a delivery is new. An id that no outbox has issued is always new, because such a
// sender has no history and may use an idempotency key again.
func (s *recentSet) add(d httpapi.Delivery) bool {
	if _, err := spool.ParseID(d.ID); err != nil {
		return true
	}
	sum := sha256.Sum256([]byte(d.ID + " " + d.Collector))
	key := [12]byte(sum[:])
	_, inCurrent := s.current[key]
	if _, inPrevious := s.previous[key]; inCurrent || inPrevious {
		return false
	}
	if s.current == nil || len(s.current) >= recentDeliveries {
		s.previous, s.current = s.current, map[[12]byte]struct{}{}
	}
	s.current[key] = struct{}{}
	return true
}
