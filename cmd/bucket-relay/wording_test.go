package main

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStatusCallsAClientNodeASite(t *testing.T) {
	f := mustServe(t, "GET /v1/status", httpapi.Status{Name: "shop-1", Ready: true, Role: httpapi.RoleClient, Index: 8, UptimeS: 3600})
	if got := f.runAt(t, "status").out; !strings.Contains(got, "role     site\nup for   1h\n") {
		t.Errorf("got\n%s", got)
	}
	if got := f.runAt(t, "status", "--json").out; !strings.Contains(got, `"role": "client"`) || !strings.Contains(got, `"index": 8`) {
		t.Errorf("got\n%s", got)
	}
}

func TestNameOfASitesOwnClusterIsNotRepeated(t *testing.T) {
	for name, want := range map[string]string{
		"shop-1 on shop-1": "shop-1", "shop-1 on shop-1 (k)": "shop-1 (k)", "shop-1 on shop-10": "shop-1 on shop-10", "": "shop-1@k",
	} {
		f := mustServe(t, "GET /v1/queues", httpapi.QueueList{Queues: []httpapi.Queue{{Queue: "shop-1@k", CollectorName: name}}})
		if got := f.runAt(t, "queue", "ls").out; !strings.Contains(got, "\n"+want+"  ") {
			t.Errorf("want %q, got\n%s", want, got)
		}
		if got := f.runAt(t, "queue", "ls", "--json").out; !strings.Contains(got, name) {
			t.Errorf("want %q, got\n%s", name, got)
		}
	}
}
