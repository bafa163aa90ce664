package tables

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

// watchFixture is an admin API whose caller is the client node "me", which asks for no site's view. Its token
// may collect in cluster a, only follow cluster b, and not see cluster c.
type watchFixture struct {
	http.Handler
	*fakeNetwork
}

func newWatchFixture() *watchFixture {
	f := newFakeNetwork(0)
	for path, node := range map[string]string{"a/mine": "me", "a/theirs": "them", "a/members": "me", "b/former": "me", "c/hidden": "me"} {
		f.collectors[path] = httpapi.ClusterCollector{ID: path[2:], Node: node, Address: "h", Port: 1, External: path != "a/members"}
	}
	return &watchFixture{f.admin(func(_ *http.Request, right httpapi.Right, of string) error {
		if !slices.Contains([]string{"follow", "follow a", "follow b", "collect a", "node me"}, strings.TrimSpace(string(right)+" "+of)) {
			return httpapi.ErrForbidden
		}
		return nil
	}), f}
}

func (f *watchFixture) serve(method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequest(method, "http://localhost"+path, nil))
	return w
}

func (f *watchFixture) tag() string {
	return f.serve("GET", "/v1/clusters").Header().Get(httpapi.HeaderTag)
}

func TestThreatWatchRecordsOnlyTheCallersHeartbeats(t *testing.T) {
	t.Parallel()
	f := newWatchFixture()
	for query, want := range map[string]int{
		"index=7&every=1m&alive=mine":    204,
		"index=8&every=2m&alive=mine":    200, // the node's table is older, so it records nothing
		"index=7&every=1m&alive=theirs":  403,
		"index=7&every=1m&alive=former":  403,
		"index=7&every=1m&alive=members": 404,
		"index=7&every=1m&alive=hidden":  404,
		"index=7&every=1m&alive=unknown": 404,
		"index=7&every=1ms&alive=mine":   422,
		"index=7&alive=mine":             422,
		"index=7&every=1m&alive=mine" + strings.Repeat(",mine", httpapi.MaxWatchHeartbeats): 400,
	} {
		if got := f.serve("POST", "/v1/watch?tag="+f.tag()+"&"+query); got.Code != want {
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
		f := newWatchFixture()
		for _, c := range []struct {
			absent string
			status int
			atOnce bool
		}{{"c/hidden", 204, false}, {"b/former", 200, true}} {
			path, began := "/v1/watch?wait=1m&tag="+f.tag(), time.Now()
			time.AfterFunc(time.Second, func() { f.markAbsent(c.absent) })
			got := f.serve("POST", path)
			if took := time.Since(began); got.Code != c.status || (took == time.Second) != c.atOnce || strings.Contains(got.Body.String(), "hidden") {
				t.Errorf("collector %s became absent: status %d after %v: %s", c.absent, got.Code, took, got.Body)
			}
		}
	})
}

// A caller without ?site cannot read an index from a 204.
func TestWatchWithoutSiteEndsWithEachNewIndex(t *testing.T) {
	t.Parallel()
	f := newWatchFixture()
	tag := f.tag()
	f.put("c", "another", 1)
	if got := f.serve("POST", "/v1/watch?index=7&tag="+tag); got.Code != 200 || !strings.Contains(got.Body.String(), `"index":8`) || strings.HasPrefix(tag, httpapi.SiteTagPrefix) {
		t.Errorf("tag %s: got %d %s", tag, got.Code, got.Body)
	}
}

func TestThreatTokenSeesOnlyItsClusters(t *testing.T) {
	t.Parallel()
	f := newWatchFixture()
	f.confirm = func() error { return nil }
	for _, path := range []string{"/v1/clusters", "/v1/clusters?index=1&wait=1s", "/v1/clusters?consistent"} {
		if body := f.serve("GET", path).Body.String(); !strings.Contains(body, "theirs") || strings.Contains(body, "hidden") {
			t.Errorf("%s: %s", path, body)
		}
	}
	apitest.WantRejection(t, "another cluster", f.serve("GET", "/v1/clusters/c").Result(), 403, "forbidden")
}

// The response must be an error, because an empty table would leave the caller's files without a destination.
func TestThreatTokenExpiredDuringPollGetsNoTable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, query := range []string{"", "&site=s0"} {
			expires := time.Now().Add(time.Second)
			h := newFakeNetwork(1).admin(func(*http.Request, httpapi.Right, string) error {
				if time.Now().After(expires) {
					return httpapi.ErrNoToken
				}
				return nil
			})
			apitest.WantRejection(t, query, apitest.Request(h, "GET", "/v1/clusters?index=7&wait=1m"+query, "localhost", nil), 401, "no-token")
		}
	})
}
