package admin

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

// testNames knows the collectors work-1 and logs-1 on the node b. The collector with the id "b" has left the node c.
// The outboxes o1 and o2 have a queue for work-1, and o2 has one for the removed collector.
type testNames struct{}

func (testNames) Catalog() httpapi.Catalog {
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{
		"work": {Collectors: []fsm.Collector{{ID: "work-1", Node: "id-b"}}},
		"logs": {Collectors: []fsm.Collector{{ID: "logs-1", Node: "id-b"}}},
	}}
	names := httpapi.NewCollectorNames(table, map[string]string{"id-b": "b"})
	return httpapi.NewCatalog(table, names.WithFormer(map[string]string{"work@b": "c"}))
}

func (testNames) Queues() httpapi.QueueList {
	return httpapi.QueueList{Queues: []httpapi.Queue{
		{Spool: "o1", Queue: "work@work-1"}, {Spool: "o2", Queue: "work@work-1"}, {Spool: "o2", Queue: "work@b", CollectorName: "work on c"},
	}}
}

// recordingInto returns handlers that store the collector in the path and the body of their request in got.
func recordingInto(got *string) Handlers {
	record := func(w http.ResponseWriter, r *Request) error {
		body, err := io.ReadAll(r.Body)
		*got = r.PathValue("id") + string(body)
		return cmp.Or(err, httpapi.ErrBusy) // every route may respond with a problem
	}
	return Handlers{
		"DELETE /v1/clusters/{name}/collectors/{id}": record, "PUT /v1/clusters/{name}/collectors/{id}": record,
		"POST /v1/dead/remove": record, "POST /v1/queues/move": record, "POST /v1/reload": record, "POST /v1/pause": record,
	}
}

func TestHandlersGetIDs(t *testing.T) {
	t.Parallel()
	for call, want := range map[string]string{
		"DELETE /v1/clusters/work/collectors/b":                     "work-1",
		"DELETE /v1/clusters/-/collectors/logs@b":                   "logs-1",
		"PUT /v1/clusters/work/collectors/b":                        "b",                 // a new id
		`POST /v1/dead/remove {"collector":"b"}`:                    `{"collector":"b"}`, // an id takes precedence, also after its removal
		`POST /v1/dead/remove {"collector":"c"}`:                    `{"collector":"b"}`,
		`POST /v1/dead/remove {"spool":"logs on b"}`:                `{"spool":"logs-1"}`,
		`POST /v1/dead/remove {"cluster":"logs","collector":"B"}`:   `{"cluster":"logs","collector":"logs-1"}`,
		`POST /v1/queues/move {"queue":"work@c","to":"logs@b"}`:     `{"queue":"work@b","spool":"o2","to":"logs@logs-1"}`,
		`POST /v1/queues/move {"queue":"work-1","to":"logs@"}`:      `{"queue":"work@work-1","to":"logs@"}`,
		`POST /v1/queues/move {"queue":"work@c","to":"b"} trailing`: `{"queue":"work@c","to":"b"} trailing`,
	} {
		var got string
		if _, response := apitest.Send(t, New(Config{Names: testNames{}}, recordingInto(&got)), call); got != want {
			t.Errorf("%s: the handler got %q, want %q; %s", call, got, want, response)
		}
	}
}

func TestAmbiguousNameChangesNothing(t *testing.T) {
	t.Parallel()
	for call, want := range map[string]string{
		"DELETE /v1/clusters/-/collectors/b":    "give one of logs-1, work-1",
		`POST /v1/queues/move {"queue":"work"}`: "matches 2 queues",
	} {
		var got string
		code, response := apitest.Send(t, New(Config{Names: testNames{}}, recordingInto(&got)), call)
		if code != "invalid" || !strings.Contains(response, want) || got != "" {
			t.Errorf("%s: the handler got %q; %s", call, got, response)
		}
	}
}

// A node repeats the removal of its collector "b" if the response is lost.
func TestRequestsOfNodesSelectOnlyByID(t *testing.T) {
	t.Parallel()
	for _, header := range []string{"Relay-Run", "Relay-Forwarded"} {
		var got string
		h := New(Config{Names: testNames{}}, recordingInto(&got))
		apitest.MustRead(t, apitest.Request(h, http.MethodDelete, "/v1/clusters/work/collectors/b", "localhost", map[string]string{header: "1"}))
		if got != "b" {
			t.Errorf("with %s, the handler got %q", header, got)
		}
	}
}

// contestedNames has inboxes whose ids are the names of nodes. Those on the site kiosk are contested.
type contestedNames struct{}

func (contestedNames) Catalog() httpapi.Catalog {
	ofSite := func(id fsm.CollectorID, node string) fsm.Collector {
		return fsm.Collector{ID: id, Node: node, External: true}
	}
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{
		"work": {Collectors: []fsm.Collector{ofSite("work-1", "1"), ofSite("shop", "2")}},
		"ads":  {Collectors: []fsm.Collector{ofSite("HUB", "2"), ofSite("depot", "4"), {ID: "kiosk", Node: "3"}}},
	}}
	nodes := map[string]string{"1": "shop", "2": "kiosk", "3": "n3", "4": "depot", "5": "hub"}
	catalog := httpapi.NewCatalog(table, httpapi.NewCollectorNames(table, nodes))
	catalog.Contested = httpapi.ContestedIDs(table, nodes)
	return catalog
}

func (contestedNames) Queues() httpapi.QueueList {
	return httpapi.QueueList{Queues: []httpapi.Queue{{Spool: "o1", Queue: "work@shop"}}}
}

func TestContestedIDIsAmbiguous(t *testing.T) {
	t.Parallel()
	for _, call := range []string{
		"DELETE /v1/clusters/-/collectors/shop", "DELETE /v1/clusters/work/collectors/shop", "DELETE /v1/clusters/-/collectors/HUB",
		`POST /v1/resend {"to":"shop"}`, `POST /v1/resend {"to":"work on shop"}`, "GET /v1/queues?queue=shop",
		`POST /v1/queues/drop {"queue":"work@shop"}`, `POST /v1/queues/move {"queue":"id=shop","to":"shop"}`,
		`POST /v1/pause {"kind":"collector","name":"shop"}`, `POST /v1/resume {"kind":"queue","name":"shop"}`,
		`POST /v1/dead/remove {"collector":"shop"}`, `POST /v1/dead/remove {"spool":"work@shop"}`,
	} {
		code, response := apitest.Send(t, New(Config{Names: contestedNames{}}), call)
		if code != "invalid" || !strings.Contains(response, "is the name of a node") {
			t.Errorf("%s: %s", call, response)
		}
	}
}

func TestInboxesCanBeSelectedDespiteContestedIDs(t *testing.T) {
	t.Parallel()
	for call, want := range map[string]string{
		"DELETE /v1/clusters/-/collectors/id=shop":                     "shop",
		"DELETE /v1/clusters/work/collectors/kiosk":                    "shop",
		"DELETE /v1/clusters/ads/collectors/HUB":                       "HUB",   // the node has no inbox in that cluster
		"DELETE /v1/clusters/-/collectors/depot":                       "depot", // the site's own name
		"DELETE /v1/clusters/-/collectors/kiosk":                       "kiosk", // a member's inbox
		"DELETE /v1/clusters/-/collectors/id=n3":                       "",
		`POST /v1/pause {"kind":"outbox","name":"shop"}`:               `{"kind":"outbox","name":"shop"}`,
		`POST /v1/pause?node=n2 {"kind":"collector","name":"id=shop"}`: `{"kind":"collector","name":"shop"}`,
	} {
		var got string
		n2 := apitest.NewClient(t, New(Config{Names: contestedNames{}}, recordingInto(&got)))
		if _, response := apitest.Send(t, New(Config{Names: contestedNames{}, At: at(n2)}, recordingInto(&got)), call); got != want {
			t.Errorf("%s: the handler got %q, want %q; %s", call, got, want, response)
		}
	}
}
