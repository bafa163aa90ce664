package deadletter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// memorySpools is a Source with the outboxes o1 and o2.
type memorySpools struct {
	files   []httpapi.DeadFile
	failing map[string]error // by id
}

func newMemorySpools(files int) *memorySpools { return &memorySpools{files: mixedDead(files)} }

func (m *memorySpools) admin() http.Handler {
	return admin.New(admin.Config{}, New(Config{Sources: []Source{m}}).Handlers())
}

func (m *memorySpools) DeadLetters(selects outbox.DeadSelector) []Store {
	return []Store{m.store("o1", selects), m.store("o2", selects)}
}

func (m *memorySpools) store(name string, selects outbox.DeadSelector) Store {
	selected := func(d httpapi.DeadFile) (spool.ID, bool) {
		id, _ := spool.ParseID(d.ID) // deadID returns valid ids
		return id, d.Spool == name && selects(outbox.DeadEntry{ID: id, Name: d.Name})
	}
	change := func(_ context.Context, match func(httpapi.DeadFile) bool) (err error) {
		m.files = slices.DeleteFunc(m.files, func(d httpapi.DeadFile) bool {
			if _, ok := selected(d); !ok || !match(d) {
				return false
			}
			err = errors.Join(err, m.failing[d.ID])
			return m.failing[d.ID] == nil
		})
		return err
	}
	return Store{Name: name, Retry: change, Remove: change, Each: func(_ context.Context, visit func(spool.ID, httpapi.DeadFile) error) (err error) {
		for _, d := range m.files {
			if id, ok := selected(d); ok {
				err = errors.Join(err, visit(id, d))
			}
		}
		return err
	}}
}

// deadID returns ids whose numbers differ in length, so that numeric and lexical order differ.
func deadID(n int) string {
	return fmt.Sprintf("3f0c8a52-0a1b-4c3d-8e4f-5a6b7c8d9e0f.00c0ffee00c0ffee.%x", n)
}

var noon = time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)

// mixedDead returns n dead letters with two outboxes and three codes, newest first.
func mixedDead(n int) []httpapi.DeadFile {
	var files []httpapi.DeadFile
	for i := n; i > 0; i-- {
		files = append(files, httpapi.DeadFile{
			ID: deadID(i), Spool: []string{"o1", "o2"}[i%2], Name: fmt.Sprintf("%d.%s", i, []string{"json", "png"}[i%2]),
			Code: []string{"too-large", "bad-name", "name-taken"}[i%3], Collector: "c1", Cluster: "images",
			At: noon.Add(time.Duration(i) * time.Second),
		})
	}
	return files
}

func deadIDs(files []httpapi.DeadFile) []string {
	ids := []string{}
	for _, d := range files {
		ids = append(ids, d.ID)
	}
	return ids
}

// A filter selects the same files for a list, a count and a change.
func TestListCountAndChangeAgree(t *testing.T) {
	t.Parallel()
	const files = 40
	filters := map[string]struct {
		f    httpapi.DeadFilter
		want int
	}{
		"all":        {httpapi.DeadFilter{}, 40},
		"outbox":     {httpapi.DeadFilter{Spool: "o1"}, 20},
		"code":       {httpapi.DeadFilter{Code: "bad-name"}, 14},
		"name":       {httpapi.DeadFilter{Name: "1*.png"}, 6},
		"time":       {httpapi.DeadFilter{Before: noon.Add(10 * time.Second)}, 9},
		"everything": {httpapi.DeadFilter{Spool: "o2", Collector: "c1", Cluster: "images", Code: "bad-name", Name: "?.png", Before: noon.Add(5 * time.Second)}, 1},
		"unknown":    {httpapi.DeadFilter{Collector: "c2"}, 0},
	}
	for name, tc := range filters {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := apitest.NewClient(t, newMemorySpools(files).admin())
			listed := listAllDead(t, c, tc.f, 7)
			count, err := c.ListDead(t.Context(), tc.f, "", 0)
			if err != nil || len(listed) != tc.want || count.Total != tc.want || len(count.Dead) != 0 {
				t.Fatalf("listed %d, counted %+v, %v; want %d", len(listed), count, err, tc.want)
			}
			all := listAllDead(t, c, httpapi.DeadFilter{}, 7)
			done, err := c.RetryDeadAll(t.Context(), tc.f)
			want := httpapi.DeadChanged{Files: tc.want}
			if tc.want > 0 {
				want.IDs = slices.Sorted(slices.Values(deadIDs(listed)))
			}
			slices.Sort(done.IDs)
			apitest.Check(t, want, done, err)
			left := slices.DeleteFunc(deadIDs(all), func(id string) bool { return slices.Contains(deadIDs(listed), id) })
			if got := deadIDs(listAllDead(t, c, httpapi.DeadFilter{}, 7)); !slices.Equal(got, left) {
				t.Errorf("left %v, want %v", got, left)
			}
		})
	}
}

// listAllDead fetches all pages, and fails the test unless the files are sorted by age.
func listAllDead(t *testing.T, c *httpapi.Client, f httpapi.DeadFilter, limit int) []httpapi.DeadFile {
	t.Helper()
	var all []httpapi.DeadFile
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
	if !slices.IsSortedFunc(all, func(a, b httpapi.DeadFile) int { return a.At.Compare(b.At) }) {
		t.Errorf("not sorted by age: %v", deadIDs(all))
	}
	return all
}

func TestBulkRetryIsOneRequest(t *testing.T) {
	t.Parallel()
	node := newMemorySpools(5000)
	h := node.admin()
	var requests atomic.Int32
	c := apitest.NewClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		h.ServeHTTP(w, r)
	}))
	done, err := c.RetryDeadAll(t.Context(), httpapi.DeadFilter{})
	if err != nil || done.Files != 5000 || len(done.IDs) != 5000 || done.Cut || len(node.files) != 0 || requests.Load() != 1 {
		t.Errorf("%+v, %v, %d left, %d requests", done, err, len(node.files), requests.Load())
	}
}

func TestDeadByIDs(t *testing.T) {
	t.Parallel()
	c := apitest.NewClient(t, newMemorySpools(9).admin())
	// An empty selection must not remove everything.
	if done, err := c.RemoveDeadAll(t.Context(), httpapi.DeadFilter{IDs: []string{}}); err != nil || done.Files+done.Failed > 0 {
		t.Errorf("no ids: %+v, %v", done, err)
	}
	done, err := c.RemoveDeadAll(t.Context(), httpapi.DeadFilter{IDs: []string{deadID(3), deadID(8)}, Before: noon})
	if err != nil || done.Files != 2 {
		t.Errorf("two ids: %+v, %v", done, err)
	}
	if left := listAllDead(t, c, httpapi.DeadFilter{}, 100); len(left) != 7 {
		t.Errorf("%d are left, want 7", len(left))
	}
}

func TestInvalidDeadFilters(t *testing.T) {
	t.Parallel()
	h := newMemorySpools(4).admin()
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
		`POST /v1/dead/retry {"before":"July"}`:                  "bad-body",
		"GET /v1/dead/retry":                                     "method",
		`POST /v1/dead/retry {"ids":["x"],"spool":"o1"} {"a":1}`: "bad-body",
	} {
		if code, _ := apitest.Send(t, h, call); code != want {
			t.Errorf("%s: got %q, want %q", call, code, want)
		}
	}
}

// A failed file does not stop the others, and the response has its cause without the path.
func TestBulkRetryContinuesAfterFailure(t *testing.T) {
	t.Parallel()
	m := newMemorySpools(4)
	m.failing = map[string]error{deadID(1): &fs.PathError{Op: "rename", Path: "/srv/secret", Err: fs.ErrPermission}}
	done, err := apitest.NewClient(t, m.admin()).RetryDeadAll(t.Context(), httpapi.DeadFilter{IDs: []string{deadID(1), deadID(3), deadID(9)}})
	apitest.Check(t, []string{deadID(3)}, done.IDs, err)
	if cause := done.Errors[deadID(1)]; done.Failed != 2 || !strings.HasSuffix(cause, "(io)") || strings.Contains(cause, "secret") || !strings.HasSuffix(done.Errors[deadID(9)], "(not-found)") {
		t.Errorf("got %+v", done)
	}
}

func TestOneDeadLetter(t *testing.T) {
	t.Parallel()
	h := newMemorySpools(2).admin()
	c := apitest.NewClient(t, h)
	if err := errors.Join(c.RetryDead(t.Context(), deadID(1)), c.RemoveDead(t.Context(), deadID(2))); err != nil {
		t.Error(err)
	}
	for _, err := range []error{c.RetryDead(t.Context(), deadID(1)), c.RemoveDead(t.Context(), "a/../b ?")} {
		if !errors.Is(err, httpapi.ErrNotFound) || !strings.Contains(err.Error(), "dead letter") {
			t.Errorf("got %v, want ErrNotFound", err)
		}
	}
	if _, got := apitest.Send(t, h, "GET /v1/dead"); apitest.WithoutTime(got) != `{"dead":[],"time":"now"}`+"\n" {
		t.Errorf("got %s", got)
	}
}
