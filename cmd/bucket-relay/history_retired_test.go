package main

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStrictHistoryNamesARetiredNodeAndSucceeds(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/history": {`{"deliveries":[],"nodes":[{"name":"n1"},{"name":"n4","left":"2026-07-01T00:00:00Z"}]}`}})
	if got := f.runAt(t, "history"); got.code != 0 || !strings.Contains(got.err, "note: n4 has left the network") {
		t.Errorf("got %+v", got)
	}
}

func TestHistoryFailsIfItMayBeIncomplete(t *testing.T) {
	t.Parallel()
	history := httpapi.History{Deliveries: []httpapi.Delivery{}, Nodes: []httpapi.HistoryNode{{Name: "shop", Gap: "it is not connected"}}}
	for flag, code := range map[string]int{"--csv": 1, "--strict": 1, "--strict=false": 0} {
		got := mustServe(t, "GET /v1/history", history).runAt(t, "history", flag)
		if got.code != code || !strings.Contains(got.err, "may be incomplete: shop") {
			t.Errorf("%s: got %+v, want the exit code %d", flag, got, code)
		}
	}
}
