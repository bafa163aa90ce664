package main

import (
	"strings"
	"testing"
)

func TestStrictHistoryNamesARetiredNodeAndSucceeds(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/history": {`{"deliveries":[],"nodes":[{"name":"n1"},{"name":"n4","left":"2026-07-01T00:00:00Z"}]}`}})
	if got := f.runAt(t, "history", "--strict"); got.code != 0 || !strings.Contains(got.err, "note: n4 has left the network") {
		t.Errorf("got %+v", got)
	}
}
