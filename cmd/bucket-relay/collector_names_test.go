package main

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestDeadLettersNameTheirCollectorOrInbox(t *testing.T) {
	f := mustServe(t, "GET /v1/dead", map[string][]httpapi.DeadFile{"dead": {
		{ID: "1", Name: "a", At: time.Now(), Spool: "out", Collector: "p-1", CollectorName: "prices on shop-4", Reason: "too large"},
		{ID: "2", Name: "b", At: time.Now(), Spool: "s-1", CollectorName: "sales on hq", Reason: "exit code 65"},
	}})
	if got := f.runAt(t, "dead", "ls").out; !strings.Contains(got, " out           prices on shop-4: too large\n") || !strings.Contains(got, " sales on hq   exit code 65\n") {
		t.Errorf("got\n%s", got)
	}
}
