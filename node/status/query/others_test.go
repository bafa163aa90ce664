package query

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

func TestFailedQueriesAreExplained(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Query().Get("name") {
		case "silent":
			<-r.Context().Done()
		case "refused":
			httpapi.WriteProblem(w, r, httpapi.ErrForbidden)
		case "offline":
			httpapi.WriteProblem(w, r, httpapi.ErrUnreachable)
		}
	}))
	defer server.Close()
	c, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for name, want := range map[string]string{"refused": "rejected the request: ", "silent": "not respond in time", "offline": "is unreachable"} {
		a := queryOne(t.Context(), network.Other{NodeID: "n", Client: c, Lost: true}, func(ctx context.Context, c *httpapi.Client) (httpapi.Trace, error) {
			return c.Trace(ctx, name, true)
		})
		if got := a.failure(); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if a := queryOne[int](t.Context(), network.Other{Why: "it is stopped"}, nil); a.failure() != "it is stopped" {
		t.Errorf("%q", a.failure())
	}
}

// n2 sorts before n10. This node is sorted like the others and is listed once.
func TestNodesAreSortedInNaturalOrder(t *testing.T) {
	t.Parallel()
	all := []httpapi.NodeSpools{{Name: "n10", NodeID: "a"}, {Name: "n2", NodeID: "b"}, {Name: "n10", NodeID: "a"}, {Name: "n1", NodeID: "c"}}
	var got []string
	for _, n := range sortByName(all, func(n httpapi.NodeSpools) (name, id string) { return n.Name, n.NodeID }) {
		got = append(got, n.Name)
	}
	if want := []string{"n1", "n2", "n10"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestOnlyChangesOfOtherNodesNeedForwarding(t *testing.T) {
	o := New(Config{Name: "far", AuthorizeForward: func(context.Context, string) error { return httpapi.ErrClientOnly }})
	if _, err := o.At(t.Context(), "n1", true); !errors.Is(err, httpapi.ErrClientOnly) {
		t.Errorf("change of another node: got %v, want ErrClientOnly", err)
	}
	if c, err := o.At(t.Context(), "far", true); c != nil || err != nil {
		t.Errorf("change of this node: %v", err)
	}
}
