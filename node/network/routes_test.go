package network

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// mustOpenAlone returns a member that is the leader of its own network.
func mustOpenAlone(t *testing.T) *testNode {
	t.Helper()
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1", "")))
	eventually(t, "a leader", func() (bool, string) {
		err := n.Confirm(t.Context())
		return err == nil, fmt.Sprint(err)
	})
	return n
}

// confirming returns the node's admin API. Each request sees the changes of the earlier ones.
func (n *testNode) confirming() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.Confirm(r.Context()); err != nil {
			n.t.Error(err)
		}
		n.server.Handler.ServeHTTP(w, r)
	})
}

// wantStatus sends the request "METHOD /path body", checks the response's status and returns its body.
func wantStatus(t *testing.T, h http.Handler, call string, status int) string {
	t.Helper()
	parts := append(strings.SplitN(call, " ", 3), "")
	resp := apitest.RequestWithBody(h, parts[0], parts[1], parts[2], nil)
	body := apitest.MustRead(t, resp)
	if resp.StatusCode != status || status < 300 && parts[0] != "GET" && resp.Header.Get(httpapi.HeaderIndex) == "" {
		t.Errorf("%s: got %d with index %q, want %d: %s", call, resp.StatusCode, resp.Header.Get(httpapi.HeaderIndex), status, body)
	}
	return body
}

func TestClientChangesTheTable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpenAlone(t)
		c, ctx := apitest.NewClient(t, n.confirming()), t.Context()
		want := func(err error, state fsm.State) {
			t.Helper()
			cluster, getErr := c.Cluster(ctx, "c")
			if err := errors.Join(err, getErr); err != nil || cluster.Mode != fsm.ModeOne || cluster.Failover() != "never" ||
				len(cluster.Collectors) != 1 || cluster.Collectors[0].State != state {
				t.Fatalf("got %+v, %v, want a collector that is %s", cluster, err, state)
			}
		}
		err := c.SetCluster(ctx, "c", httpapi.ClusterSpec{Mode: fsm.ModeOne, FailoverAfter: "never"})
		got, putErr := c.PutCollector(ctx, "c", "c:1", httpapi.Registration{Address: "127.0.0.1", PortStart: 7, SkipPorts: []int{7}, External: true})
		want(errors.Join(err, putErr), fsm.StateActive)
		apitest.Check(t, httpapi.Registered{ID: "c:1", Port: 8, Index: n.now().Index}, got, nil)
		want(c.Drain(ctx, "c:1"), fsm.StateDraining)
		want(c.Undrain(ctx, "c:1"), fsm.StateActive)
		wantStatus(t, n.confirming(), "POST /v1/clusters/c/collectors/c:1/drain?undo=false", 204)
		want(nil, fsm.StateDraining)
		if err := errors.Join(c.DeleteCollector(ctx, "", "c:1"), c.DeleteCluster(ctx, "c"), n.Confirm(ctx)); err != nil || len(n.now().Clusters) > 0 {
			t.Errorf("got %v and the table %+v", err, n.now())
		}
		for _, err := range []error{c.Drain(ctx, "c:1"), c.DeleteCollector(ctx, "", "c:1"), c.RemoveMember(ctx, "a/../b ?"), c.TransferLeadership(ctx, "n2")} {
			if !errors.Is(err, httpapi.ErrNotFound) {
				t.Errorf("got %v, want ErrNotFound", err)
			}
		}
		members, err := c.Members(ctx)
		health, healthErr := c.Health(ctx)
		sites, sitesErr := c.Sites(ctx)
		probed, probeErr := c.Probe(ctx, httpapi.Probe{From: "id2", Expect: 3, Members: []string{"id2"}, Version: 1})
		if err := errors.Join(err, healthErr, sitesErr, probeErr); err != nil || len(members.Members) != 1 || health.Leader != "n1" || sites.Sites == nil || probed.OK {
			t.Errorf("got %+v, %+v, %+v, %+v, %v", members, health, sites, probed, err)
		}
	})
}

func TestPutAcceptsTheResultOfGet(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenAlone(t).confirming()
		wantStatus(t, h, `PUT /v1/clusters/c {"mode":"one"}`, 204)
		wantStatus(t, h, `PUT /v1/clusters/c/collectors/i {"address":"127.0.0.1","port":2,"external":true}`, 200)
		wantStatus(t, h, "POST /v1/clusters/c/collectors/i/drain", 204)
		document := wantStatus(t, h, "GET /v1/clusters/c", 200)
		var c struct{ Collectors []json.RawMessage }
		if err := json.Unmarshal([]byte(document), &c); err != nil {
			t.Fatal(err)
		}
		wantStatus(t, h, "PUT /v1/clusters/c "+document, 204)
		wantStatus(t, h, "PUT /v1/clusters/c "+strings.Replace(document, `"alive":true`, `"alive":false,"absent_since":"2026-07-01T12:00:00Z"`, 1), 204)
		wantStatus(t, h, "PUT /v1/clusters/c/collectors/i "+string(c.Collectors[0]), 200)
		// A read-only field that differs from the table is rejected, not ignored.
		for _, call := range []string{
			`c {"mode":"one","collectors":[]}`,
			"c " + strings.Replace(document, `"port":2`, `"port":3`, 1),
			"new " + document,
			`c/collectors/i {"address":"127.0.0.1","external":true,"state":"active"}`,
			`c/collectors/c9 {"id":"i","address":"127.0.0.1","external":true}`,
		} {
			wantStatus(t, h, "PUT /v1/clusters/"+call, 409)
		}
		apitest.Check(t, document, wantStatus(t, h, "GET /v1/clusters/c", 200), nil)
	})
}

func TestThreatClientNodeChangesOnlyWhatIsItsOwn(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpenAlone(t)
		put := func(path, node string, port int, external bool) string {
			return fmt.Sprintf(`PUT /v1/clusters/%s {"node":%q,"address":"127.0.0.1","port":%d,"external":%t}`, path, node, port, external)
		}
		self := n.Status().NodeID
		for _, call := range []string{put("a/collectors/theirs", "them", 1, true), put("a/collectors/members", self, 2, false), put("b/collectors/hidden", "them", 3, true)} {
			wantStatus(t, n.confirming(), call, 200)
		}
		h := admin.New(admin.Config{Authorize: func(_ *http.Request, right httpapi.Right, of string) error {
			if !slices.Contains([]string{"follow", "follow a", "collect a", "node me", "node " + self}, strings.TrimSpace(string(right)+" "+of)) {
				return httpapi.ErrForbidden
			}
			return nil
		}}, n.Handlers(), n.siteHandlers())
		wantStatus(t, h, put("a/collectors/mine", "me", 4, true), 200)
		for _, call := range []string{
			put("a/collectors/new", "them", 5, true), put("a/collectors/new", "", 5, true), put("a/collectors/new", "me", 5, false),
			"DELETE /v1/clusters/a/collectors/theirs", "DELETE /v1/clusters/a/collectors/members",
			"POST /v1/sites/them/leave", "POST /v1/sites/them/drain", "DELETE /v1/sites/them", "POST /v1/internal/sites",
		} {
			wantStatus(t, h, call, 403)
		}
		wantStatus(t, h, "DELETE /v1/clusters/a/collectors/hidden", 404)
		wantStatus(t, h, "DELETE /v1/clusters/a/collectors/mine", 204)
	})
}

// The network is not open, so a request that reached it would fail with another code.
func TestInvalidChangesDoNotReachTheNetwork(t *testing.T) {
	t.Parallel()
	h := admin.New(admin.Config{}, networkOf().Handlers())
	const col = "PUT /v1/clusters/c/collectors/i"
	ports := strings.TrimSuffix(strings.Repeat("1,", 1001), ",")
	for _, tc := range []struct {
		call, body string
		status     int
		code       string
	}{
		{col, ``, 400, "bad-body"},
		{col, `{`, 400, "bad-body"},
		{col, `[]`, 400, "bad-body"},
		{col, `{"address":"h","node":"n"} x`, 400, "bad-body"},
		{col, `{"address":"h","node":"n","adress":"x"}`, 400, "bad-body"},
		{col, `{"address":"h","node":"n","port":"1"}`, 400, "bad-body"},
		{col, `{"node":"n"}`, 422, "invalid"},
		{col, `{"address":"a b","node":"n"}`, 422, "invalid"},
		{col, `{"address":"h:1","node":"n"}`, 422, "invalid"},
		{col, `{"address":"0.0.0.0","node":"n"}`, 422, "invalid"},
		{col, `{"address":"h"}`, 422, "invalid"},
		{col, `{"address":"h","node":"a/b"}`, 422, "invalid"},
		{col, `{"address":"h","node":"n","port":65536}`, 422, "invalid"},
		{col, `{"address":"h","node":"n","port":-1}`, 422, "invalid"},
		{col, `{"address":"h","node":"n","port_start":65536}`, 422, "invalid"},
		{col, `{"address":"h","node":"n","skip_ports":[` + ports + `]}`, 422, "invalid"},
		{col, `{"address":"h","node":"n","heartbeat":"5s"}`, 422, "invalid"},
		{col, `{"address":"h","external":true,"heartbeat":"5"}`, 422, "invalid"},
		{col, `{"address":"h","external":true,"heartbeat":"10ms"}`, 422, "invalid"},
		{col, `{"address":"h","external":true,"heartbeat":"25h"}`, 422, "invalid"},
		{"PUT /v1/clusters/c%20d/collectors/i", `{"address":"h","node":"n"}`, 422, "invalid"},
		{"PUT /v1/clusters/c/collectors/%2e%2e", `{"address":"h","node":"n"}`, 422, "invalid"},
		{"PUT /v1/clusters/c%20d", `{}`, 422, "invalid"},
		{"PUT /v1/clusters/c", `{"mode":"all","color":"red"}`, 400, "bad-body"},
		{"PUT /v1/clusters/c", `{"key":"` + strings.Repeat("x", admin.MaxBodyBytes) + `"}`, 413, "too-large"},
		{"POST /v1/leader/transfer", `{"from":"n1"}`, 400, "bad-body"},
		{"POST /v1/internal/bootstrap-check", `{"expect":"three"}`, 400, "bad-body"},
		{"POST /v1/clusters/c/collectors/i/drain?undo=maybe", "", 400, "bad-query"},
		{"PUT /v1/snapshot?force=maybe", "x", 400, "bad-query"},
		{"PUT /v1/snapshot?force&force=false", "x", 400, "bad-query"},
	} {
		method, path, _ := strings.Cut(tc.call, " ")
		p := apitest.WantRejection(t, tc.call+" "+tc.body[:min(len(tc.body), 80)], apitest.RequestWithBody(h, method, path, tc.body, nil), tc.status, tc.code)
		if p.Detail == "" {
			t.Errorf("%s %.80s: the problem has no detail", tc.call, tc.body)
		}
	}
}

func TestPutIgnoresTheBacklogOfACluster(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenAlone(t).confirming()
		wantStatus(t, h, `PUT /v1/clusters/c {"mode":"one","backlog":{"unfinished":3,"failed":1,"partial":true,"gaps":["n2: off"]}}`, 204)
		if body := wantStatus(t, h, "GET /v1/clusters", 200); strings.Contains(body, "backlog") {
			t.Errorf("the table is %s", body)
		}
	})
}

// wantFilled fails the test if a value has an empty field, so that a new field must join the round trip.
func wantFilled(t *testing.T, path string, v reflect.Value) {
	t.Helper()
	switch {
	case v.IsZero():
		t.Errorf("%s is empty", path)
	case v.Kind() == reflect.Pointer:
		wantFilled(t, path, v.Elem())
	case v.Kind() == reflect.Slice:
		wantFilled(t, path, v.Index(0))
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				wantFilled(t, path+"."+field.Name, value)
			}
		}
	}
}

func TestEveryPutAcceptsEveryFieldOfItsGet(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		collector := httpapi.ClusterCollector{
			ID:          "i",
			Node:        "n9",
			NodeName:    "van",
			Address:     "127.0.0.1",
			Port:        2,
			State:       fsm.StateActive,
			Alive:       true,
			External:    true,
			AbsentSince: time.Now(),
		}
		documents := map[string]any{
			"/v1/clusters/{name}/collectors/{id}": httpapi.NamedCollector{ClusterCollector: collector, Cluster: "c", CollectorName: "c on van"},
			"/v1/clusters/{name}": httpapi.ClusterWithBacklog{
				Cluster: httpapi.Cluster{
					Mode:           fsm.ModeKey,
					Key:            "(.)",
					FailoverAfter:  "45s",
					Collectors:     []httpapi.ClusterCollector{collector},
					Partial:        true,
					InvitesWorkers: true,
				},
				Backlog: &httpapi.ClusterBacklog{Unfinished: 2, Failed: 1, Available: 1, Partial: true, Gaps: []string{"n2: off"}},
			},
		}
		h := mustOpenAlone(t).confirming()
		wantStatus(t, h, `PUT /v1/clusters/c/collectors/i {"node":"n9","address":"127.0.0.1","port":2,"external":true}`, 200)
		var patterns []string
		for _, route := range admin.Routes() {
			patterns = append(patterns, route.Pattern())
		}
		for _, pattern := range patterns {
			path, isPut := strings.CutPrefix(pattern, "PUT ")
			if !isPut || !slices.Contains(patterns, "GET "+path) || path == "/v1/snapshot" { // a snapshot is no JSON document
				continue
			}
			document, found := documents[path]
			if !found {
				t.Fatalf("%s has no document in this test", pattern)
			}
			delete(documents, path)
			wantFilled(t, path, reflect.ValueOf(document))
			body, err := json.Marshal(document)
			resp := apitest.RequestWithBody(h, "PUT", strings.NewReplacer("{name}", "c", "{id}", "i").Replace(path), string(body), nil)
			if text := apitest.MustRead(t, resp); err != nil || resp.StatusCode >= 300 {
				t.Errorf("%s: %v, status %d: %s", pattern, err, resp.StatusCode, text)
			}
		}
		if len(documents) > 0 {
			t.Errorf("there is no route for %v", documents)
		}
	})
}

// snapshotFuncs are the source and the destination of snapshots. A test may replace them between requests.
type snapshotFuncs struct {
	save func(context.Context, io.Writer) error
	load func(context.Context, io.Reader, bool) error
}

func (f *snapshotFuncs) SaveSnapshot(ctx context.Context, w io.Writer) error { return f.save(ctx, w) }

func (f *snapshotFuncs) LoadSnapshot(ctx context.Context, r io.Reader, force bool) error {
	return f.load(ctx, r, force)
}

func newSnapshotAdmin(f *snapshotFuncs) http.Handler {
	find := func() (*snapshotFuncs, error) { return f, nil }
	return admin.New(admin.Config{}, admin.Handlers{
		"GET /v1/snapshot": admin.OnParsed(find, checkSave, serveSave),
		"PUT /v1/snapshot": admin.OnParsed(find, parseLoad, serveLoad),
	})
}

// zeros is an endless source of zero bytes.
type zeros struct{}

func (zeros) ReadAt(p []byte, _ int64) (int, error) { clear(p); return len(p), nil }

func mustRandom(t *testing.T, n int) []byte {
	t.Helper()
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

func TestSnapshotRoundTrip(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		state := mustRandom(t, 5<<20+1) // exceeds admin.MaxBodyBytes
		var restored []byte
		var forced bool
		c := apitest.NewClient(t, newSnapshotAdmin(&snapshotFuncs{
			save: func(_ context.Context, w io.Writer) error {
				_, err := io.Copy(w, iotest.HalfReader(bytes.NewReader(state)))
				return err
			},
			load: func(_ context.Context, r io.Reader, force bool) (err error) {
				forced = force
				restored, err = io.ReadAll(r)
				return err
			},
		}))
		for _, force := range []bool{false, true} {
			var saved bytes.Buffer
			if err := c.SaveSnapshot(t.Context(), &saved); err != nil || !bytes.Equal(saved.Bytes(), state) {
				t.Fatalf("saved %d bytes of %d, %v", saved.Len(), len(state), err)
			}
			// The length of this reader is unknown, so the upload is chunked.
			if err := c.RestoreSnapshot(t.Context(), iotest.DataErrReader(&saved), force); err != nil || !bytes.Equal(restored, state) || forced != force {
				t.Fatalf("restored %d bytes of %d, force %t, %v", len(restored), len(state), forced, err)
			}
		}
	})
}

// The first bytes arrive before the last are written, so the snapshot is not buffered as a whole.
func TestSnapshotIsStreamed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		arrived := make(chan struct{})
		h := newSnapshotAdmin(&snapshotFuncs{save: func(ctx context.Context, w io.Writer) error {
			if _, err := w.Write(make([]byte, 1<<20)); err != nil {
				return err
			}
			select {
			case <-arrived:
				_, err := w.Write([]byte("end"))
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}})
		c := apitest.NewClient(t, h)
		got := 0
		w := writerFunc(func(p []byte) (int, error) {
			if got == 0 {
				close(arrived)
			}
			got += len(p)
			return len(p), nil
		})
		if err := c.SaveSnapshot(t.Context(), w); err != nil || got != 1<<20+3 {
			t.Errorf("%d bytes, %v", got, err)
		}
	})
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// The client always detects a truncated snapshot. After an early failure it also gets the cause.
func TestFailedSnapshotIsDetected(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, written := range []int{0, 1, snapshotBuffer, snapshotBuffer + 1, 1 << 20} {
			c := apitest.NewClient(t, newSnapshotAdmin(&snapshotFuncs{save: func(_ context.Context, w io.Writer) error {
				if _, err := w.Write(make([]byte, written)); err != nil {
					return err
				}
				return fmt.Errorf("%w: leadership lost", httpapi.ErrNoLeader)
			}}))
			err := c.SaveSnapshot(t.Context(), io.Discard)
			if err == nil {
				t.Errorf("after %d bytes: the truncation was not detected", written)
			}
			if written <= snapshotBuffer && !errors.Is(err, httpapi.ErrNoLeader) {
				t.Errorf("after %d bytes: got %v, want the reason", written, err)
			}
		}
		c := apitest.NewClient(t, newSnapshotAdmin(&snapshotFuncs{save: func(_ context.Context, w io.Writer) error {
			_, err := w.Write(make([]byte, 1<<20))
			return err
		}}))
		full := errors.New("disk full")
		if err := c.SaveSnapshot(t.Context(), writerFunc(func([]byte) (int, error) { return 0, full })); !errors.Is(err, full) {
			t.Errorf("a writer that fails: %v", err)
		}
	})
}

func TestSnapshotNeedsChunks(t *testing.T) {
	t.Parallel()
	h := newSnapshotAdmin(&snapshotFuncs{})
	r := httptest.NewRequest("GET", "/v1/snapshot", nil)
	r.Host, r.Proto, r.ProtoMinor = "localhost", "HTTP/1.0", 0
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	apitest.WantRejection(t, "HTTP/1.0", w.Result(), 422, "invalid")
	if resp := apitest.Request(h, "HEAD", "/v1/snapshot", "localhost", nil); resp.StatusCode != 405 {
		t.Errorf("HEAD: %d, want 405", resp.StatusCode)
	}
}

func TestRejectedRestore(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := &snapshotFuncs{}
		c := apitest.NewClient(t, newSnapshotAdmin(n))

		n.load = func(context.Context, io.Reader, bool) error {
			return fmt.Errorf("%w: of 1234", httpapi.ErrWrongNetwork)
		}
		body := &readCounter{r: bytes.NewReader(make([]byte, 4<<20))}
		err := c.RestoreSnapshot(t.Context(), body, false)
		if !errors.Is(err, httpapi.ErrWrongNetwork) || !strings.Contains(err.Error(), "of 1234") || body.n != 0 {
			t.Errorf("rejected before the body: %v, %d bytes were sent", err, body.n)
		}

		n.load = func(_ context.Context, r io.Reader, _ bool) error {
			_, _ = io.ReadFull(r, make([]byte, 16))
			return httpapi.ErrBadSnapshot
		}
		if err := c.RestoreSnapshot(t.Context(), bytes.NewReader(make([]byte, 4<<20)), false); !errors.Is(err, httpapi.ErrBadSnapshot) {
			t.Errorf("rejected after the first bytes: %v, want ErrBadSnapshot", err)
		}

		n.load = func(_ context.Context, r io.Reader, _ bool) error {
			_, err := io.Copy(io.Discard, r)
			return fmt.Errorf("%w: %w", httpapi.ErrBadSnapshot, err)
		}
		cut := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(errors.New("disk")))
		if err := c.RestoreSnapshot(t.Context(), cut, false); err == nil {
			t.Error("a truncated snapshot was restored")
		}
	})
}

type readCounter struct {
	r io.Reader
	n int
}

func (c *readCounter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += n
	return n, err
}

func TestSnapshotsAreBounded(t *testing.T) {
	t.Parallel()
	var took int64
	n := &snapshotFuncs{load: func(_ context.Context, r io.Reader, _ bool) (err error) {
		took, err = io.Copy(io.Discard, r)
		return fmt.Errorf("%w: %w", httpapi.ErrBadSnapshot, err)
	}}
	h := newSnapshotAdmin(n)
	put := func(length int64) *http.Response {
		r := httptest.NewRequest(http.MethodPut, "/v1/snapshot", io.NewSectionReader(zeros{}, 0, httpapi.MaxSnapshotBytes+1))
		r.Host, r.ContentLength = "localhost", length
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Result()
	}
	apitest.WantRejection(t, "one byte more", put(-1), 413, "too-large")
	if took != httpapi.MaxSnapshotBytes {
		t.Errorf("took %d bytes", took)
	}
	n.load = nil // panics when called
	apitest.WantRejection(t, "one byte more, announced", put(httpapi.MaxSnapshotBytes+1), 413, "too-large")
}
