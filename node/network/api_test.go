package network

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func (f *threeNodes) testRegistrations(t *testing.T) {
	ctx := t.Context()
	n3 := f.nodes[2].Status().NodeID
	external := func(address string, port int) httpapi.Registration {
		return httpapi.Registration{Address: address, Port: port, External: true, Heartbeat: "10s"}
	}
	for i, c := range f.clients {
		id := fmt.Sprint("ext", i)
		put := func(cluster, id string, reg httpapi.Registration, want error, text string) {
			t.Helper()
			_, err := c.PutCollector(ctx, cluster, id, reg)
			if !errors.Is(err, want) || err != nil && !strings.Contains(err.Error(), text) {
				t.Errorf("through node %d: %s/%s %+v: %v, want %v", i, cluster, id, reg, err, want)
			}
		}
		put("d", "own", httpapi.Registration{Node: n3, Address: "127.0.0.1"}, nil, "")
		put("d", "nobodys", httpapi.Registration{Node: "nobody", Address: "127.0.0.1"}, httpapi.ErrInvalid, "no node with the id nobody")
		put("d", "named", httpapi.Registration{Node: "N3", Address: "127.0.0.1"}, httpapi.ErrInvalid, n3)

		put("d", id, external("10.0.0.1", 7+i), nil, "")
		put("e", id, external("10.0.0.2", 7), httpapi.ErrConflict, "in cluster d")
		put("e", id, external("10.0.0.1", 70), httpapi.ErrConflict, "in cluster d")
		put("d", id, external("10.0.0.2", 7+i), nil, "") // moves within its cluster
		put("e", id, external("10.0.0.2", 7+i), nil, "") // and as the same service into another
		put("d", id, external("10.0.0.2", 0), nil, "")
		if err := c.DeleteCollector(ctx, "d", id); err != nil {
			t.Error(err)
		}
		put("e", id, external("10.0.0.9", 7), nil, "")
		for cluster, id := range map[string]string{"d": "own", "e": id} {
			if err := c.DeleteCollector(ctx, cluster, id); err != nil {
				t.Error(err)
			}
		}
	}
	// A registration without a heartbeat interval expects no heartbeats.
	if _, err := f.clients[f.follower()].PutCollector(ctx, "d", "quiet", httpapi.Registration{Address: "10.0.0.1", Port: 7, External: true}); err != nil {
		t.Error(err)
	}
	leader, _ := f.nodes[f.leader()].parts()
	if beat := leader.peer.FSM().Beats()["quiet"]; beat.Every != noBeat {
		t.Errorf("a heartbeat is due every %v", beat.Every)
	}
	if err := f.clients[0].DeleteCollector(ctx, "d", "quiet"); err != nil {
		t.Error(err)
	}
	// A forwarded rejection has its prefix only once.
	err := f.clients[f.follower()].SetCluster(ctx, "x", httpapi.ClusterSpec{Mode: "some"})
	if want := `422 invalid: mode "some", want all, one or key`; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func (f *threeNodes) testIndexOfChanges(t *testing.T) {
	for i, n := range f.nodes {
		for _, method := range []string{http.MethodPut, http.MethodDelete} {
			req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr()+"/v1/clusters/indexed", strings.NewReader(`{"mode":"one"}`))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := simnet.Client(t).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			index, err := strconv.ParseUint(resp.Header.Get("Relay-Index"), 10, 64)
			if err != nil || resp.StatusCode != http.StatusNoContent {
				t.Fatalf("%s through node %d: %s, %v", method, i, resp.Status, err)
			}
			for _, other := range f.nodes {
				eventually(t, "the table has the change at the returned index", func() (bool, string) {
					table := other.now()
					_, present := table.Clusters["indexed"]
					return table.Index >= index && present == (method == http.MethodPut), fmt.Sprintf("%+v, want index %d", table, index)
				})
			}
		}
	}
}

// Mapping an internal error to an API error must not repeat its text.
func TestAPIErrorKeepsTheInternalMessage(t *testing.T) {
	t.Parallel()
	inner := fmt.Errorf("%w: no cluster", fsm.ErrNotFound)
	if err := apierror.From(inner); err.Error() != inner.Error() || !errors.Is(err, httpapi.ErrNotFound) || !errors.Is(err, fsm.ErrNotFound) {
		t.Errorf("got %v", err)
	}
}
