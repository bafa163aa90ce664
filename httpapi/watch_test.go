package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// watchFixture is an admin API whose caller is the client node "me". Its token may collect in cluster
// a, only follow cluster b, and not see cluster c.
type watchFixture struct {
	http.Handler
	absent chan string // makes a collector absent, and wakes the waiting poll
	beats  []string
}

func newWatchFixture(t *testing.T) *watchFixture {
	f := &watchFixture{absent: make(chan string)}
	collector := func(id, node string) ClusterCollector {
		return ClusterCollector{ID: id, Node: node, Address: "h", Port: 1, External: true, Alive: true}
	}
	table := Clusters{Index: 7, Clusters: map[string]Cluster{
		"a": {Collectors: []ClusterCollector{collector("mine", "me"), collector("theirs", "them"), {ID: "members", Node: "me"}}},
		"b": {Collectors: []ClusterCollector{collector("former", "me")}},
		"c": {Collectors: []ClusterCollector{collector("hidden", "me")}},
	}}
	node := newFakeNode()
	node.clusters = func(_ context.Context, index uint64, wait time.Duration) (Clusters, error) {
		if index < table.Index {
			return table, nil
		}
		select {
		case id := <-f.absent:
			cluster, _, _ := table.FindCollector(id)
			table.Clusters[cluster].Collectors[0].Alive = false
		case <-time.After(wait):
		}
		return table, nil
	}
	network := &fakeNetwork{t: t, put: func(_ context.Context, cluster, id string, reg Registration) (Registered, error) {
		f.beats = append(f.beats, fmt.Sprintf("%s/%s %s %s:%d %s", cluster, id, reg.Node, reg.Address, reg.Port, reg.Heartbeat))
		return Registered{}, nil
	}}
	f.Handler = NewAdmin(AdminConfig{Node: node, Network: network, Authorize: func(_ *http.Request, right Right, of string) error {
		if !slices.Contains([]string{"follow", "follow a", "follow b", "collect a", "node me"}, strings.TrimSpace(string(right)+" "+of)) {
			return ErrForbidden
		}
		return nil
	}})
	return f
}

func (f *watchFixture) serve(method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequest(method, "http://localhost"+path, nil))
	return w
}

func (f *watchFixture) tag() string { return f.serve("GET", "/v1/clusters").Header().Get(HeaderTag) }

func TestThreatWatchRecordsOnlyTheCallersHeartbeats(t *testing.T) {
	t.Parallel()
	f := newWatchFixture(t)
	for query, want := range map[string]int{
		"index=7&every=1m&alive=mine":    204,
		"index=8&every=2m&alive=mine":    204, // the node's table is older, so it records nothing
		"index=7&every=1m&alive=theirs":  403,
		"index=7&every=1m&alive=former":  403,
		"index=7&every=1m&alive=members": 404,
		"index=7&every=1m&alive=hidden":  404,
		"index=7&every=1m&alive=unknown": 404,
		"index=7&every=1ms&alive=mine":   422,
		"index=7&alive=mine":             422,
		"index=7&every=1m&alive=mine" + strings.Repeat(",mine", MaxWatchHeartbeats): 400,
	} {
		if got := f.serve("POST", pathWatch+"?tag="+f.tag()+"&"+query); got.Code != want {
			t.Errorf("%.50s: status %d, want %d: %s", query, got.Code, want, got.Body)
		}
	}
	if want := []string{"a/mine me h:1 1m"}; !slices.Equal(f.beats, want) {
		t.Errorf("recorded %q, want %q", f.beats, want)
	}
}

// With many client nodes, some collector is always becoming absent. Such a change must not end the
// polls of callers that may not see that collector.
func TestWatchWaitsForAChangeThatTheCallerMaySee(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newWatchFixture(t)
		for _, c := range []struct {
			absent string
			status int
			atOnce bool
		}{{"hidden", 204, false}, {"former", 200, true}} {
			path, began := pathWatch+"?wait=1m&tag="+f.tag(), time.Now()
			time.AfterFunc(time.Second, func() { f.absent <- c.absent })
			got := f.serve("POST", path)
			if took := time.Since(began); got.Code != c.status || (took == time.Second) != c.atOnce || strings.Contains(got.Body.String(), "hidden") {
				t.Errorf("collector %s became absent: status %d after %v: %s", c.absent, got.Code, took, got.Body)
			}
		}
	})
}

// newTokenClient returns a client that sends the token "whole" or its short form to h. It uses the
// scheme https without encryption.
func newTokenClient(t *testing.T, h http.HandlerFunc, onTime func(time.Time)) *Client {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	c, err := NewClientWith(Access{
		Secure:       func(ctx context.Context, address string, dial Dial) (net.Conn, error) { return dial(ctx, address) },
		Token:        func(string) string { return "whole" },
		ShortToken:   func(string) string { return "short" },
		OnMemberTime: onTime,
	}, server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestWatchSendsWholeTokenIfShortFormIsRejected(t *testing.T) {
	t.Parallel()
	sent := make(chan string, 3)
	c := newTokenClient(t, func(w http.ResponseWriter, r *http.Request) {
		if sent <- r.Header.Get("Authorization"); r.Header.Get("Authorization") != "Bearer whole" {
			WriteProblem(w, r, ErrNoToken)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}, nil)
	got, err := c.Watch(t.Context(), Watch{Tag: "t", Wait: time.Second})
	if err != nil || got != (Watched{Tag: "t"}) || len(sent) != 2 || <-sent != "Bearer short" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestClientLearnsAndReportsAnotherClock(t *testing.T) {
	t.Parallel()
	member := time.Now().AddDate(0, 0, 40).UTC().Truncate(time.Second)
	var learned time.Time
	c := newTokenClient(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", member.Format(http.TimeFormat))
		WriteProblem(w, r, fmt.Errorf("%w: the token has expired", ErrNoToken))
	}, func(at time.Time) { learned = at })
	_, err := c.Status(t.Context())
	if !errors.Is(err, ErrNoToken) || !strings.Contains(err.Error(), "the clock of this machine shows 2") || !learned.Equal(member) {
		t.Errorf("got %v and the time %v, want the local clock in the error and the time %v", err, learned, member)
	}
}

// A reload empties a member's token cache. Its client nodes then repeat their polls with the whole token.
func TestUnknownShortTokenIsNotLogged(t *testing.T) {
	t.Parallel()
	for token, want := range map[string]bool{"~short": false, "whole": true} {
		var log strings.Builder
		h := NewAdmin(AdminConfig{
			Node: newFakeNode(), Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Authorize: func(*http.Request, Right, string) error { return ErrNoToken },
		})
		r := httptest.NewRequest(http.MethodPost, "http://localhost"+pathWatch, nil)
		r.Header.Set("Authorization", "Bearer "+token)
		h.ServeHTTP(httptest.NewRecorder(), r)
		if got := strings.Contains(log.String(), "token rejected"); got != want {
			t.Errorf("%s: logged %q", token, log.String())
		}
	}
}
