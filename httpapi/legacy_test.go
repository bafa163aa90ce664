package httpapi

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"testing"
)

// The Node.js server returns a port as a string if it got the port from a query.
func TestClientDecodesLegacyResponses(t *testing.T) {
	t.Parallel()
	response := ""
	c := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, response) }))
	for body, want := range map[string]Registered{
		`{"id":"json_consumer_1","port":10100}`: {ID: "json_consumer_1", Port: 10100}, `{"id":"i","port":"10100"}`: {ID: "i", Port: 10100},
		`{"id":"i"}`: {}, `{"port":1}`: {}, `{"id":"i","port":"x"}`: {}, `{"id":"i","port":65536}`: {}, `{"id":"i","port":null}`: {},
		`{"id":"a/b","port":1}`: {}, `[]`: {}, `<html>`: {},
	} {
		response = body
		got, err := c.Register(t.Context(), LegacyRegistration{Cluster: "C", Address: "A"})
		if want.ID == "" && !errors.Is(err, ErrForeign) || want.ID != "" && (err != nil || got != want) {
			t.Errorf("register, %s: %+v, %v", body, got, err)
		}
	}
	response = `{"C":{"i":{"address":"127.0.0.1","port":"10100"},"j":{"address":"127.0.0.1","port":10101}}}`
	clusters, err := c.LegacyClusters(t.Context())
	check(t, LegacyClusters{"C": {"i": {"127.0.0.1", 10100}, "j": {"127.0.0.1", 10101}}}, clusters, err)
	response = `{"C":{"i":{"address":"127.0.0.1"}}}`
	clusters, err = c.LegacyClusters(t.Context())
	if table, out, bad := clusters.Table(); err != nil || bad != nil || len(out) != 1 || len(table.Clusters["C"].Collectors) > 0 {
		t.Errorf("a collector without a port: %v, %+v, %q, %v", err, table, out, bad)
	}
	response = `<html>`
	if err := c.Remove(t.Context(), "i"); !errors.Is(err, ErrForeign) {
		t.Errorf("remove with an HTML response: %v", err)
	}
}

// The Node.js server lists each collector that registers without an id as "undefined". It lists a
// collector that moved to another cluster in both clusters.
func TestLegacyTableDerivesCollectorIDs(t *testing.T) {
	t.Parallel()
	at := func(port int) LegacyAddress { return LegacyAddress{"10.0.0.1", port} }
	table, out, err := LegacyClusters{
		"a": {"undefined": at(1), "x": at(2)}, "b": {"undefined": at(3), "x": at(4), "no ident": at(5), "y": {"10.0.0.1", 0}},
		"bad name": {"z": at(6)}, "v6": {"undefined": {"fd00::1", 7}}, "empty": {},
	}.Table()
	if err != nil || len(out) != 2 {
		t.Fatalf("left out %q, %v", out, err)
	}
	got := map[string]int{}
	for _, cl := range table.Clusters {
		for _, c := range cl.Collectors {
			got[string(c.ID)] = c.Port
		}
	}
	want := map[string]int{"a-10.0.0.1-1": 1, "x": 2, "b-10.0.0.1-3": 3, "b-10.0.0.1-4": 4, "b-10.0.0.1-5": 5, "v6-fd00::1-7": 7}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
