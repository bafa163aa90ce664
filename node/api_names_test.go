package node

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// namedRequest is a request that gives one input of an operation by name.
type namedRequest struct {
	input string // the operation and the name of the input, as in "GET /v1/dead collector"
	call  string // the method, the target and the body
	want  string // a pattern for the status and the response
}

// requestsByName run in this order at n1. See newWorldWithWaitingFiles.
var requestsByName = []namedRequest{
	{"GET /v1/members/{node} node", "GET /v1/members/N2", `^200 .*"name":"n2"`},
	{"DELETE /v1/members/{node} node", "DELETE /v1/members/n2", `^409 .*n2 is alive`},
	{"GET /v1/clusters/{name}/collectors/{id} id", "GET /v1/clusters/n2/collectors/n2", `^200 .*"node_name":"n2".*"collector_name":"n2 on n2"`},
	{"GET /v1/clusters/{name}/collectors/{id} id", "GET /v1/clusters/-/collectors/a%20on%20a", `^200 .*"cluster":"a"`},
	{"GET /v1/clusters/{name}/collectors/{id} id", "GET /v1/clusters/n1/collectors/n2@n2", `^404 .*is in cluster n2`},
	{"PUT /v1/clusters/{name}/collectors/{id} id", `PUT /v1/clusters/n3/collectors/n3@n3 {"address":"n3","state":"draining"}`, `^409 .*currently active: .*/n3-[0-9a-f]+/drain`},

	{"GET /v1/queues queue", "GET /v1/queues?queue=n2@n2", `^200 {"queues":\[{[^{]*"cluster":"n2"`},
	{"GET /v1/queues queue", "GET /v1/queues?queue=nobody", `^200 {"queues":\[\]`},
	{"POST /v1/queues/drop queue", `POST /v1/queues/drop {"queue":"n2 on n2","dry_run":true}`, `^200 {"files":1`},
	{"POST /v1/queues/drop queue", `POST /v1/queues/drop {"queue":"nobody"}`, `^404 `},
	{"POST /v1/queues/drop to", `POST /v1/queues/drop {"queue":"n2","to":"n3@n3"}`, `^422 .*only to a move`},
	{"POST /v1/queues/move queue", `POST /v1/queues/move {"queue":"n2","dry_run":true}`, `^200 {"files":1`},
	{"POST /v1/queues/move to", `POST /v1/queues/move {"queue":"n2@n2","to":"n3@n3","dry_run":true}`, `^200 {"files":1`},
	{"POST /v1/queues/skip queue", `POST /v1/queues/skip {"queue":"n2@n2"}`, `^409 .*not ordered`},
	// A site permits a change only to a queue that has lost its collector. A name must not get around that.
	{"POST /v1/queues/drop queue", `POST /v1/queues/drop?node=a {"queue":"n2@n2"}`, `^403 .*whose inbox has left`},
	{"POST /v1/pause name", `POST /v1/pause {"kind":"collector","name":"n3@n3","for":"1d"}`, `^200 .*"name":"n3-[0-9a-f]+"`},
	{"POST /v1/resume name", `POST /v1/resume {"kind":"collector","name":"n3"}`, `^204 `},

	{"GET /v1/history to", "GET /v1/history?to=n3@n3", `^200 .*"name":"n3.first"`},
	{"GET /v1/history/page to", "GET /v1/history/page?to=n3", `^200 .*"name":"n3.first"`},
	{"GET /v1/history site", "GET /v1/history?site=a", `^200 .*"name":"a"`},
	{"GET /v1/trace site", "GET /v1/trace?name=n2.waits&site=a", `^200 .*"node":"a"`},
	{"POST /v1/resend to", `POST /v1/resend {"since":"today","to":"n3 on n3","dry_run":true}`, `^200 {"files":1`},

	{"GET /v1/dead collector", "GET /v1/dead?collector=n3", `^200 .*"total":2`},
	{"GET /v1/dead collector", "GET /v1/dead?collector=n2", `^200 {"dead":\[\]`},
	{"POST /v1/dead/remove collector", `POST /v1/dead/remove {"collector":"n3@n3","name":"*.large-1"}`, `^200 {"files":1`},
	{"GET /v1/failed collector", "GET /v1/failed?collector=n3", `^200 {"dead":\[\]`},
	{"POST /v1/failed/remove collector", `POST /v1/failed/remove {"collector":"n3@n3"}`, `^200 {"files":0`},
	{"POST /v1/failed/retry collector", `POST /v1/failed/retry {"collector":"n3 on n3"}`, `^200 {"files":0`},
	{"POST /v1/dead/retry collector", `POST /v1/dead/retry {"collector":"n3 on n3"}`, `^200 {"files":1`},

	{"POST /v1/sites/rights sites", `POST /v1/sites/rights {"sites":["a"],"renew":true,"lifetime":"30d","dry_run":true}`, `^200 `},
	{"POST /v1/sites/revoke sites", `POST /v1/sites/revoke {"sites":["a"],"dry_run":true}`, `^200 `},
	{"POST /v1/sites/{site}/replace site", `POST /v1/sites/a/replace {"valid":"30d","dry_run":true}`, `^200 `},
	{"DELETE /v1/sites/{site} site", "DELETE /v1/sites/a", `^409 `},
	{"POST /v1/keys/carry sites", `POST /v1/keys/carry {"before":"today","sites":["a"],"dry_run":true}`, `^(200|409) `},

	{"POST /v1/clusters/{name}/collectors/{id}/drain id", "POST /v1/clusters/n3/collectors/n3@n3/drain", `^204 `},
	{"DELETE /v1/clusters/{name}/collectors/{id} id", "DELETE /v1/clusters/n3/collectors/n3", `^20[04] `},
	{"POST /v1/leader/transfer to", `POST /v1/leader/transfer {"to":"n3"}`, `^(204 |409 .*n3 is already)`},
}

// statedIDs are the inputs in which a program states an identity. They select nothing.
var statedIDs = []string{
	"PUT /v1/clusters/{name}/collectors/{id} node", "PUT /v1/clusters/{name}/collectors/{id} node_name",
	"PUT /v1/clusters/{name}/collectors/{id} collector_name", "GET /v1/clusters site", "POST /v1/tokens site",
	"POST /v1/stages from", "POST /v1/stages to", // clusters
}

// selectsByName reports whether an input is a collector, a queue or a node, judging by its name.
func selectsByName(operation string, in wiretest.Input) bool {
	switch {
	case !in.IsText || in.In == "query" && in.Name == "node": // see TestNodeParameterIsForwardedIgnoredOrRejected
		return false
	case in.Name == "id":
		return strings.Contains(operation, "/collectors/")
	case in.Name == "name":
		return operation == "POST /v1/pause" || operation == "POST /v1/resume"
	}
	return regexp.MustCompile(`^(to|from)$|collector|inbox|queue|node|member|site|peer`).MatchString(in.Name)
}

// operatorAPI returns the OpenAPI document without the requests of nodes and of the Node.js programs.
func operatorAPI(t *testing.T) *wiretest.API {
	t.Helper()
	api, err := wiretest.ParseAPI([]byte(httpapi.OpenAPI), false)
	if err != nil {
		t.Fatal(err)
	}
	delete(api.Operations, "POST /v1/watch")
	for name, op := range api.Operations {
		tags, _ := json.Marshal(op["tags"]) // they are strings
		if regexp.MustCompile(`"(internal|original)"`).Match(tags) {
			delete(api.Operations, name)
		}
	}
	return api
}

func TestAPIAcceptsEveryCollectorQueueAndNodeByName(t *testing.T) {
	t.Parallel()
	api := operatorAPI(t)
	for name, op := range api.Operations {
		for _, in := range api.Inputs(op) {
			input := name + " " + in.Name
			isTested := slices.ContainsFunc(requestsByName, func(r namedRequest) bool { return r.input == input })
			if selectsByName(name, in) && !isTested && !slices.Contains(statedIDs, input) {
				t.Errorf("%s: no request gives this input by name; see translations in httpapi/admin/arguments.go", input)
			}
		}
	}
	simnet.Test(t, func(t *testing.T) {
		n1 := newWorldWithWaitingFiles(t)
		for _, r := range requestsByName {
			if got := n1.call(r.call); !regexp.MustCompile("(?s)" + r.want).MatchString(got) {
				t.Errorf("%s: got %.600s, want %s", r.call, got, r.want)
			}
		}
	})
}

// newWorldWithWaitingFiles returns the first of three members. It has an archived file and two dead letters for n3. It
// and the site a each have a file for n2 in a paused queue.
func newWorldWithWaitingFiles(t *testing.T) *resident {
	w := newWorld(t, "n1", "n2", "n3")
	n1, n2, n3 := w.members[0], w.members[1], w.members[2]
	w.must(os.Mkdir(filepath.Join(n1.dir, "archive"), 0o750))
	n1.reloadEdited("{ spool: out,", "{ spool: out, after: { archive: archive },")
	n3.reloadEdited("spool: in,", "spool: in, max_file_size: 6,")
	a := w.addSite("a")
	w.awaitOK(n1, n2, n3)
	n1.awaitInboxes("n1", "n2", "n3", "a")
	n1.send(n3, "first")
	n3.await("first")
	n1.send(n3, "large-1")
	n1.send(n3, "large-2")
	n1.awaitCall("GET /v1/dead", `"total":2`)
	for _, sender := range []*resident{n1, a} {
		pause := `POST /v1/pause {"kind":"outbox","name":"` + sender.cfg.Uploaders[0].Name + `"}`
		if code, response := apitest.Send(t, admin.New(admin.Config{}, sender.outboxes.Handlers()), pause); code != "" {
			t.Fatal(code, response)
		}
		sender.send(n2, "waits")
		n1.awaitCall("GET /v1/queues?node="+sender.name, `"cluster":"n2"[^{]*"files":1`)
	}
	return n1
}

func TestAPIAcceptsEveryTimeAsCommandsDo(t *testing.T) {
	t.Parallel()
	api := operatorAPI(t)
	simnet.Test(t, func(t *testing.T) {
		n1 := newWorld(t, "n1").members[0]
		for name, op := range api.Operations {
			for _, in := range api.Inputs(op) {
				if !in.IsTime || slices.Contains(statedTimes, name+" "+in.Name) {
					continue
				}
				for text, isValid := range map[string]bool{"yesterday": true, "1999-12-31 14:30 Europe/Berlin": true, "3d4h": true, "noon": false} {
					got := n1.call(callWithTime(name, in, text))
					if isRejected := strings.HasPrefix(got, "400 "); isRejected == isValid {
						t.Errorf("%s with %s %q: got %.300s", name, in.Name, text, got)
					}
				}
			}
		}
	})
}

// statedTimes are the inputs in which a program reports a time.
var statedTimes = []string{"PUT /v1/clusters/{name}/collectors/{id} absent_since", "PUT /v1/backup saved"}

func callWithTime(operation string, in wiretest.Input, text string) string {
	if in.In == "body" {
		return operation + ` {"` + in.Name + `":"` + text + `"}`
	}
	query := url.Values{in.Name: {text}}
	if operation == "GET /v1/trace" {
		query.Set("name", "a.txt")
	}
	return operation + "?" + query.Encode()
}

func TestNodeParameterIsForwardedIgnoredOrRejected(t *testing.T) {
	t.Parallel()
	api := operatorAPI(t)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		n1 := w.members[0]
		w.addSite("a")
		n1.awaitInboxes("n1", "n2", "a")
		for _, name := range slices.Sorted(maps.Keys(api.Operations)) {
			op := api.Operations[name]
			want := `^400 .*omit the parameter node`
			call := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(name, "x")
			takesNode := slices.Contains(api.Parameters(op, "query"), "node")
			switch {
			case takesNode:
				want = `^404 .*knows no member or site`
			case name == "GET /v1/history": // the parameter would pass for a filter
				want = `^400 .*unknown parameter`
			case strings.HasPrefix(name, "GET "):
				want = "^" + n1.call(call)[:4] // the same status as without the parameter
			}
			if tags, _ := json.Marshal(op["tags"]); string(tags) == `["node"]` && !takesNode && !slices.Contains(aboutNoNode, name) {
				t.Errorf("%s is about one node, but does not take the parameter node", name)
			}
			call += "?node=nobody"
			if got := n1.call(call); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("%s: got %.300s, want %s", call, got, want)
			}
		}
		for call, want := range map[string]string{
			"GET /v1/status?node=n2":     `^200 .*"name":"n2"`,
			"GET /v1/status?node=a":      `^200 .*"name":"a"`,
			"GET /v1/status?node=N1":     `^200 .*"name":"n1"`,
			"GET /v1/spools?node=n2":     `^200 .*"cluster":"n2"`,
			"GET /v1/problems?node=n2":   `^200 {"problems":`,
			"GET /metrics?node=n2":       `(?s)^200 .*="n2"`,
			"GET /v1/spools?node=n2&all": `^400 `,
			"POST /v1/reload?node=n2":    `^200 {"changed":\[\]`,
			"POST /v1/reload?node=a":     `^403 .*read-only`,
			"GET /metrics?node=a":        `^501 .*through its tunnel`,
			"GET /v1/queues?all":         `^400 .*omit the parameter all`,
			"GET /v1/status?node=n9":     `^404 .*no member or site[^;]*; .bucket-relay members`,
			"GET /v1/clusters":           `^200 .*"node_name":"a".*"node_name":"n1".*"node_name":"n2"`,
			"GET /v1/clusters/n2":        `^200 .*"node_name":"n2"`,
			"GET /clusters?node=n2":      `^200 `,

			"GET /v1/trace?name=x&local&node=n2": `^400 .*omit the parameter node`,
		} {
			if got := n1.call(call); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("%s: got %.600s, want %s", call, got, want)
			}
		}
	})
}

// aboutNoNode are the operations with the tag "node" whose response is the same on every node.
var aboutNoNode = []string{"GET /v1/openapi.yaml"}

func TestCollectorDocumentCanBePutBack(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n1 := newWorld(t, "n1").members[0]
		n1.awaitInboxes("n1")
		n1.awaitCall(`PUT /v1/clusters/work/collectors/legacy {"address":"n1","port":9000,"external":true}`, "^200 ")
		for _, path := range []string{"/v1/clusters/work/collectors/legacy", "/v1/clusters/n1"} {
			document := strings.TrimPrefix(n1.awaitCall("GET "+path, "^200 "), "200 ")
			if got := n1.call("PUT " + path + " " + document); !strings.HasPrefix(got, "20") {
				t.Errorf("PUT %s %s: %s", path, document, got)
			}
		}
	})
}

func TestEveryMemberShowsTheChangeThatItHasJustAccepted(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		for _, m := range w.members {
			m.awaitInboxes(m.name)
			path := "/v1/clusters/" + m.name
			for _, c := range []struct{ change, want string }{
				{"POST " + path + "/collectors/" + m.name + "/drain", `"state":"draining"`},
				{"PUT " + path + ` {"mode":"one"}`, `"mode":"one"`},
			} {
				changed := m.call(c.change)
				if got := m.call("GET " + path); !strings.Contains(got, c.want) {
					t.Errorf("%s: %s, and then %s", c.change, changed, got)
				}
			}
		}
	})
}

// call sends a request with the scope admin to a member, as curl does, and returns the status and the response.
func (r *resident) call(call string) string {
	t := r.world.t
	t.Helper()
	method, rest, _ := strings.Cut(call, " ")
	target, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "https://"+r.name+":"+httpapi.DefaultPort+target, strings.NewReader(body))
	r.world.must(err)
	access := r.access.Outgoing()
	access.Authorize(req)
	transport := httpapi.NewTransport(httpapi.DialConfig{Access: access})
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	r.world.must(err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	r.world.must(err)
	return resp.Status[:4] + string(text)
}

// awaitCall repeats a call until its result matches a pattern, and returns that result.
func (r *resident) awaitCall(call, pattern string) (got string) {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, call+" matches "+pattern, func() (bool, string) {
		got = r.call(call)
		return regexp.MustCompile(pattern).MatchString(got), got
	})
	return got
}

// awaitInboxes waits until a member's table has the inboxes of some nodes, with their names.
func (r *resident) awaitInboxes(nodes ...string) {
	r.world.t.Helper()
	for _, name := range nodes {
		r.awaitCall("GET /v1/clusters/"+name+"/collectors/"+name, "^200 ")
	}
}

// reloadEdited replaces a text in a member's configuration, and reloads it.
func (r *resident) reloadEdited(old, replacement string) {
	r.world.t.Helper()
	r.editSettings(old, replacement)
	if got := r.call("POST /v1/reload"); !strings.HasPrefix(got, "200 ") {
		r.world.t.Fatal(got)
	}
}
