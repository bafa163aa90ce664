package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The node needs three searches for its history, and has the file in the second part.
func TestTraceContinuesUntilItFindsTheFile(t *testing.T) {
	t.Parallel()
	july, june := time.Date(2026, 7, 1, 0, 0, 0, 1000, time.UTC), time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		found := httpapi.Trace{Nodes: []httpapi.TracedNode{{Name: "n1", Since: &june}}}
		switch r.URL.Query().Get("before") {
		case "":
			found.Nodes[0].ContinueBefore = &july
		case july.Format(time.RFC3339Nano):
			found.Nodes[0].ContinueBefore, found.Steps = &june, []httpapi.Step{{Node: "n1", Step: httpapi.StepTaken, Name: "a"}}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found)
	}))
	defer server.Close()
	var out strings.Builder
	code := run(t.Context(), []string{"trace", "a", "--addr", server.URL}, streams{out: &out, err: &out})
	advice, steps := strings.Index(out.String(), "--before 2026-06-01T00:00:00Z"), strings.Index(out.String(), "was taken")
	if code != 0 || advice < 0 || steps < advice || strings.Contains(out.String(), "no responding node") {
		t.Errorf("exit code %d:\n%s", code, &out)
	}
	if got := runLocal(t, "trace", "a", "--addr", server.URL, "--before", "2026-06-01T00:00:00Z"); got.code != 1 || strings.Contains(got.err, "incomplete") {
		t.Errorf("%+v", got)
	}
}
