package query

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// gapAfterPages returns the gap of a site that responds with the same page 20 times.
func gapAfterPages(t *testing.T, page httpapi.HistoryPage) string {
	t.Helper()
	var served atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		page := page
		if served.Add(1) < 20 {
			page.Next = "more"
		}
		_ = json.NewEncoder(w).Encode(page)
	}))
	defer server.Close()
	client, err := httpapi.NewSiteClient(httpapi.Access{}, server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	o := New(Config{Network: collectingFleet(1), SiteClient: func(string) (*httpapi.Client, error) { return client, nil }})
	h := o.History(HistoryReader{Name: "n1", NodeID: "n1", NodeNames: func() map[string]string { return nil }})
	deliveries, nodes := h.Deliveries(t.Context(), httpapi.HistoryFilter{})
	_ = slices.Collect(deliveries)
	return nodes()[1].Gap
}

func TestThreatPagesOfASiteDoNotAccumulate(t *testing.T) {
	t.Parallel()
	const gaps, record = "gaps exceed the limit of 1048576 bytes", "record exceeds the limit of 8192 bytes"
	long := strings.Repeat("x", maxGapBytes/10)
	for name, c := range map[string]struct {
		page httpapi.HistoryPage
		want string
	}{
		"texts":   {httpapi.HistoryPage{Node: httpapi.HistoryNode{Gap: long}}, gaps},
		"causes":  {httpapi.HistoryPage{Node: httpapi.HistoryNode{Gaps: []httpapi.HistoryGap{{Cause: long}}}}, gaps},
		"periods": {httpapi.HistoryPage{Node: httpapi.HistoryNode{Gaps: make([]httpapi.HistoryGap, 2000)}}, gaps},
		"a name":  {httpapi.HistoryPage{Deliveries: []httpapi.Delivery{{Name: long}}}, record},
		"hops":    {httpapi.HistoryPage{Deliveries: []httpapi.Delivery{{ClaimedHops: make([]string, 200)}}}, record},
	} {
		if got := gapAfterPages(t, c.page); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.200q", name, got)
		}
	}
}

func TestLargestRecordOfASiteFits(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("x", 128) // exceeds a name of a node, and is the limit of an id
	d := httpapi.Delivery{}
	for field, value := range reflect.ValueOf(&d).Elem().Fields() {
		if value.Kind() != reflect.String {
			continue
		}
		before := deliveryBytes(d)
		value.SetString(text)
		if deliveryBytes(d) == before {
			t.Errorf("%s is not counted", field.Name)
		}
	}
	d.Name = strings.Repeat("<", spool.MaxPathBytes)
	d.PublishedAs = d.Name
	d.ClaimedHops = slices.Repeat([]string{text}, 16)
	if got := gapAfterPages(t, httpapi.HistoryPage{Deliveries: []httpapi.Delivery{d}}); got != "" {
		t.Errorf("got %q", got)
	}
}
