package query

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func record(second int64, seq uint64, collector string) httpapi.Delivery {
	return httpapi.Delivery{Time: time.Unix(second, 0), Name: fmt.Sprint(seq, collector), ID: spool.ID{Epoch: 1, Seq: seq}.String(), Collector: collector}
}

func sourceOf(records ...httpapi.Delivery) deliverySource {
	return pagedSource(httpapi.HistoryPage{Deliveries: records}, new(httpapi.HistoryNode), nil)
}

func TestMergeListsEachDeliveryOnceByTime(t *testing.T) {
	curl := httpapi.Delivery{Time: time.Unix(9, 0), Name: "curl", ID: "daily", Collector: "a"}
	var got []string
	for d := range mergeByTime([]deliverySource{
		sourceOf(record(2, 1, "a"), record(4, 1, "b"), record(7, 2, "a")), // the sender
		sourceOf(record(1, 1, "a"), record(5, 3, "a"), curl, curl),        // a has lost the record of file 2
		sourceOf(record(3, 1, "b")), sourceOf(),
	}) {
		got = append(got, d.Name)
	}
	if want := []string{"1a", "1b", "3a", "2a", "curl", "curl"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNodeThatFailsBetweenPagesHasAGap(t *testing.T) {
	var node httpapi.HistoryNode
	fetched := 0
	source := pagedSource(httpapi.HistoryPage{Next: "1", Node: httpapi.HistoryNode{Name: "n2", Missed: 1}}, &node, func(after string) (httpapi.HistoryPage, string) {
		if fetched++; after != "1" {
			return httpapi.HistoryPage{}, "did not respond in time"
		}
		return httpapi.HistoryPage{Deliveries: []httpapi.Delivery{record(1, 1, "a")}, Next: "2", Node: httpapi.HistoryNode{Missed: 2}}, ""
	})
	for range mergeByTime([]deliverySource{source}) {
		if fetched != 1 {
			t.Errorf("%d pages were fetched before the first delivery", fetched)
		}
	}
	if node.Name != "n2" || node.Missed != 3 || !strings.Contains(node.Gap, "only a part of its history: did not respond") || !strings.Contains(node.Gap, "failed to record") {
		t.Errorf("%+v", node)
	}
}
