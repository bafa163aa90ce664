package query

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestTraceSaysWhyItLeftOutASite(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(httpapi.Trace{})
	}))
	defer server.Close()
	client, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	o := New(Config{SiteClient: func(id string) (*httpapi.Client, error) {
		if id == "s1" {
			return nil, errors.New("no token")
		}
		return client, nil
	}})
	var sites []httpapi.Site
	var found httpapi.Trace
	for i := range 40 {
		name := fmt.Sprint("s", i)
		sites = append(sites, httpapi.Site{Name: name, NodeID: name, Silent: i == 0})
		found.Steps = append(found.Steps, httpapi.Step{Peer: name})
	}
	o.traceSites(t.Context(), &found, httpapi.TraceQuery{Name: "a"}, sites, "s39")
	reasons, queried := map[string]string{}, 0
	for _, n := range withInvolvedSites(found, sites, "s39") {
		if reasons[n.Name] = n.Error; n.Error == "" {
			queried++
		}
	}
	for name, want := range map[string]string{"s0": "is offline", "s1": "cannot be queried from here", "s38": "at most 32 sites; add `--site s38`"} {
		if !strings.Contains(reasons[name], want) {
			t.Errorf("%s: got %q, want %q", name, reasons[name], want)
		}
	}
	if queried != maxTracedSites || len(reasons) != len(sites) || reasons["s39"] != "" {
		t.Errorf("%d sites were queried: %q", queried, reasons)
	}
}
