package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// newDeadNode returns a node whose retry and remove operations change its list of dead letters.
func newDeadNode(files int) *fakeNode {
	f := newFakeNode()
	f.dead.Dead = mixedDead(files)
	f.retry = func(id string) error {
		i := slices.IndexFunc(f.dead.Dead, func(d DeadFile) bool { return d.ID == id })
		if i < 0 {
			return errors.Join(ErrNotFound, errors.New("no such file"))
		}
		f.dead.Dead = slices.Delete(f.dead.Dead, i, i+1)
		return nil
	}
	f.remove = f.retry
	return f
}

// deadID returns ids whose numbers differ in length, so that numeric and lexical order differ.
func deadID(n int) string { return fmt.Sprintf("3f0c.00c0ffee00c0ffee.%x", n) }

var noon = time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)

// mixedDead returns n dead letters with two outboxes and three codes, newest first.
func mixedDead(n int) []DeadFile {
	var files []DeadFile
	for i := n; i > 0; i-- {
		files = append(files, DeadFile{
			ID: deadID(i), Spool: []string{"o1", "o2"}[i%2], Name: fmt.Sprintf("%d.%s", i, []string{"json", "png"}[i%2]),
			Code: []string{"too-large", "bad-name", "name-taken"}[i%3], Collector: "c1", Cluster: "images",
			At: noon.Add(time.Duration(i) * time.Second),
		})
	}
	return files
}

func deadIDs(files []DeadFile) []string {
	ids := []string{}
	for _, d := range files {
		ids = append(ids, d.ID)
	}
	return ids
}

// A filter selects the same files for a list, a count and a change. This also holds when the client
// emulates the filter for a node of version 0.2.0.
func TestListCountAndChangeAgree(t *testing.T) {
	t.Parallel()
	const files = 40
	nodes := map[string]func() http.Handler{
		"node":  func() http.Handler { return newTestAdmin(newDeadNode(files)) },
		"older": func() http.Handler { return olderAdmin(newTestAdmin(newDeadNode(files))) },
	}
	filters := map[string]struct {
		f    DeadFilter
		want int
	}{
		"all":        {DeadFilter{}, 40},
		"outbox":     {DeadFilter{Spool: "o1"}, 20},
		"code":       {DeadFilter{Code: "bad-name"}, 14},
		"name":       {DeadFilter{Name: "1*.png"}, 6},
		"time":       {DeadFilter{Before: noon.Add(10 * time.Second)}, 9},
		"everything": {DeadFilter{Spool: "o2", Collector: "c1", Cluster: "images", Code: "bad-name", Name: "?.png", Before: noon.Add(5 * time.Second)}, 1},
		"unknown":    {DeadFilter{Collector: "c2"}, 0},
	}
	for node, open := range nodes {
		for name, tc := range filters {
			t.Run(node+"/"+name, func(t *testing.T) {
				t.Parallel()
				c := newTestClient(t, open())
				listed := listAllDead(t, c, tc.f, 7)
				count, err := c.ListDead(t.Context(), tc.f, "", 0)
				if err != nil || len(listed) != tc.want || count.Total != tc.want || len(count.Dead) != 0 {
					t.Fatalf("listed %d, counted %+v, %v; want %d", len(listed), count, err, tc.want)
				}
				all := listAllDead(t, c, DeadFilter{}, 7)
				done, err := c.RetryDeadAll(t.Context(), tc.f)
				want := DeadChanged{Files: tc.want}
				if tc.want > 0 {
					want.IDs = slices.Sorted(slices.Values(deadIDs(listed)))
				}
				slices.Sort(done.IDs)
				check(t, want, done, err)
				left := slices.DeleteFunc(deadIDs(all), func(id string) bool { return slices.Contains(deadIDs(listed), id) })
				if got := deadIDs(listAllDead(t, c, DeadFilter{}, 7)); !slices.Equal(got, left) {
					t.Errorf("left %v, want %v", got, left)
				}
			})
		}
	}
}

// listAllDead fetches all pages, and fails the test unless the files are sorted by age.
func listAllDead(t *testing.T, c *Client, f DeadFilter, limit int) []DeadFile {
	t.Helper()
	var all []DeadFile
	for after := ""; ; {
		page, err := c.ListDead(t.Context(), f, after, limit)
		if err != nil || len(page.Dead) > limit || page.More != (page.Next != "") {
			t.Fatalf("page %+v, %v", page, err)
		}
		all = append(all, page.Dead...)
		if after = page.Next; after == "" {
			break
		}
	}
	if !slices.IsSortedFunc(all, func(a, b DeadFile) int { return a.At.Compare(b.At) }) {
		t.Errorf("not sorted by age: %v", deadIDs(all))
	}
	return all
}

// olderAdmin simulates a node of version 0.2.0. It has no bulk changes, ignores the parameters of
// the list and omits its newer fields.
func olderAdmin(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/dead/retry" || r.URL.Path == "/v1/dead/remove" {
			_ = WriteProblem(w, r, Problemf(ErrMethod, "this path supports only DELETE"))
			return
		}
		if r.URL.Path != "/v1/dead" {
			h.ServeHTTP(w, r)
			return
		}
		r.URL.RawQuery = ""
		rec := httptest.NewRecorder()
		h.ServeHTTP(rec, r)
		var list struct {
			Dead []DeadFile `json:"dead"`
			More bool       `json:"more,omitempty"`
		}
		_ = json.Unmarshal(rec.Body.Bytes(), &list) // an empty list fails the test
		_ = writeJSON(w, list)
	})
}

func TestBulkRetryIsOneRequest(t *testing.T) {
	t.Parallel()
	node := newDeadNode(5000)
	h := newTestAdmin(node)
	var requests atomic.Int32
	c := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		h.ServeHTTP(w, r)
	}))
	done, err := c.RetryDeadAll(t.Context(), DeadFilter{})
	if err != nil || done.Files != 5000 || len(done.IDs) != 5000 || done.Cut || len(node.dead.Dead) != 0 || requests.Load() != 1 {
		t.Errorf("%+v, %v, %d left, %d requests", done, err, len(node.dead.Dead), requests.Load())
	}
}

func TestDeadByIDs(t *testing.T) {
	t.Parallel()
	for name, h := range map[string]http.Handler{
		"node": newTestAdmin(newDeadNode(9)), "older": olderAdmin(newTestAdmin(newDeadNode(9))),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestClient(t, h)
			// An empty selection must not remove everything.
			if done, err := c.RemoveDeadAll(t.Context(), DeadFilter{IDs: []string{}}); err != nil || done.Files+done.Failed > 0 {
				t.Errorf("no ids: %+v, %v", done, err)
			}
			done, err := c.RemoveDeadAll(t.Context(), DeadFilter{IDs: []string{deadID(3), deadID(8)}, Before: noon})
			if err != nil || done.Files != 2 {
				t.Errorf("two ids: %+v, %v", done, err)
			}
			if left := listAllDead(t, c, DeadFilter{}, 100); len(left) != 7 {
				t.Errorf("%d are left, want 7", len(left))
			}
		})
	}
}

// A failed file does not stop the others. Its internal cause is logged but not sent to the client.
func TestBulkRetryContinuesAfterFailure(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.dead = DeadList{Dead: mixedDead(4), More: true}
	f.retry = func(id string) error {
		switch id {
		case deadID(1):
			return errors.New("secret /srv/path")
		case deadID(2):
			return errors.Join(ErrNotFound, errors.New("already removed"))
		}
		return nil
	}
	var log strings.Builder
	c := newTestClient(t, olderAdmin(NewAdmin(AdminConfig{Node: f, Logger: newTextLogger(&log)})))
	done, err := c.RetryDeadAll(t.Context(), DeadFilter{})
	check(t, DeadChanged{
		Files: 2, IDs: []string{deadID(3), deadID(4)},
		Failed: 1, Errors: map[string]string{deadID(1): "Internal error (internal)"}, More: true,
	}, done, err)
	if !strings.Contains(log.String(), "secret /srv/path") {
		t.Errorf("the log lacks the cause:\n%s", log.String())
	}
	done, err = c.RetryDeadAll(t.Context(), DeadFilter{IDs: []string{deadID(2)}})
	check(t, DeadChanged{Failed: 1, Errors: map[string]string{deadID(2): fmt.Sprintf("dead letter %q: not found (not-found)", deadID(2))}}, done, err)
}

// The lists of ids stop at MaxDeadIDs and set Cut, while the counts continue. The largest possible
// response fits the client's size limit.
func TestDeadChangedIsTruncated(t *testing.T) {
	t.Parallel()
	var done DeadChanged
	last := "00000000-0000-4000-8000-000000000000." + deadID(MaxDeadIDs)
	done.Fail(last, Problemf(ErrInvalid, "%s", strings.Repeat("x", 1000)))
	for i := range MaxDeadIDs - 2 {
		done.Errors[last[:len(last)-5]+fmt.Sprintf("%05x", i)] = done.Errors[last]
		done.Failed++
	}
	if done.Fail("c", ErrNotFound); done.Cut {
		t.Error("Cut is set below the limit")
	}
	done.Done("a")
	done.Fail("b", ErrNotFound)
	if done.Files != 1 || done.Failed != MaxDeadIDs+1 || len(done.IDs) != 0 || len(done.Errors) != MaxDeadIDs || !done.Cut {
		t.Errorf("%d files, %d failed, %d ids, %d errors, cut: %t", done.Files, done.Failed, len(done.IDs), len(done.Errors), done.Cut)
	}
	if body, err := encodeJSON(done); err != nil || len(body) > maxResponseBytes {
		t.Errorf("%d bytes, %v; the client's limit is %d", len(body), err, maxResponseBytes)
	}
}

func TestInvalidDeadFilters(t *testing.T) {
	t.Parallel()
	h := newTestAdmin(newDeadNode(4))
	for call, want := range map[string]string{
		"GET /v1/dead?colector=c1":                               "bad-query",
		"GET /v1/dead?before=monday":                             "bad-query",
		"GET /v1/dead?limit=-1":                                  "bad-query",
		"GET /v1/dead?code=a&code=b":                             "bad-query",
		"GET /v1/dead?name=%5Bx":                                 "invalid",
		"POST /v1/dead/remove":                                   "bad-body",
		`POST /v1/dead/remove {"nam":"x"}`:                       "bad-body",
		`POST /v1/dead/remove {"name":"[x"}`:                     "invalid",
		`POST /v1/dead/retry {"ids":["x"],"code":"too-large"}`:   "invalid",
		`POST /v1/dead/retry {"before":"2026-07-01"}`:            "bad-body",
		"GET /v1/dead/retry":                                     "method",
		`POST /v1/dead/retry {"ids":["x"],"spool":"o1"} {"a":1}`: "bad-body",
	} {
		if code, _ := sendLine(t, h, call); code != want {
			t.Errorf("%s: got %q, want %q", call, code, want)
		}
	}
}
