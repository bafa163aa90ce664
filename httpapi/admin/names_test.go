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
