package network

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// Opening the network stores the ids of all collectors, so adding each of them rewrites nothing.
func TestIDsOfAllCollectorsAreStoredAtOnce(t *testing.T) {
	cfg := mustLoadFile(t, memberFile(t, "n", "127.0.0.1:0", "", "collectors: [ { cluster: c, spool: DIR/in } ]\n"))
	id, err := datadir.OpenIdentity(t.TempDir(), cfg.Name)
	if err != nil {
		t.Fatal(err)
	}
	cs, dir := networkOf().Collectors, t.TempDir()
	cs.cfg, cs.id, cs.host = cfg, id, &testNode{}
	if cs.assignments, err = openAssignments(dir, nil); err != nil {
		t.Fatal(err)
	}
	if err := cs.assignIDs(); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, datadir.CollectorsFile)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := cs.Add(t.Context(), cfg.Collectors[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("adding a collector wrote the file again")
	}
}

func TestConcurrentAssignmentsShareAWrite(t *testing.T) {
	const count = 50
	dir := t.TempDir()
	s, err := openAssignments(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.writing.Lock() // as during a slow write
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			if err := s.set(fmt.Sprint("/in", i), assignment{ID: fsm.CollectorID(fmt.Sprint("c", i)), Port: 1 + i}); err != nil {
				t.Error(err)
			}
		})
	}
	for batched := 0; batched < count; runtime.Gosched() {
		s.mu.Lock()
		if s.next != nil {
			batched = len(s.next.entries)
		}
		s.mu.Unlock()
	}
	s.writing.Unlock()
	wg.Wait()
	if again, err := openAssignments(dir, nil); err != nil || len(again.All()) != count {
		t.Errorf("stored: %v, %v", again, err)
	}
}

func TestEachInboxAdoptsAnotherID(t *testing.T) {
	t.Parallel()
	s, err := openAssignments(t.TempDir(), nil)
	if err == nil {
		err = s.Put(map[string]assignment{"/moved": {ID: "x"}, "/same": {ID: "a"}, "/new": {ID: "y"}})
	}
	for _, inbox := range []string{"/moved", "/same", "/new", "/moved"} {
		if err == nil {
			err = s.adopt(inbox, []fsm.CollectorID{"a", "b"})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	for inbox, want := range map[string]fsm.CollectorID{"/moved": "b", "/same": "a", "/new": "y"} {
		if got := s.Get(inbox).ID; got != want {
			t.Errorf("%s has the id %s, want %s", inbox, got, want)
		}
	}
}

func TestFindMoves(t *testing.T) {
	t.Parallel()
	const unlisted = "c-0123456789ab"
	stored := map[string]assignment{"/a": {ID: "a"}, "/b": {ID: "b"}, "/theirs": {ID: "theirs"}, "/unlisted": {ID: unlisted}}
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Collectors: []fsm.Collector{
		{ID: "a", Cluster: "c", Node: "me"}, {ID: "b", Cluster: "c", Node: "me"}, {ID: "theirs", Cluster: "c", Node: "them"},
	}}}}
	at := func(path string) config.Collector { return config.Collector{Cluster: "c", Spool: path} }
	named := func(path string, id fsm.CollectorID) config.Collector {
		return config.Collector{Cluster: "c", Spool: path, ID: id}
	}
	type inboxes = []config.Collector
	for name, c := range map[string]struct {
		before []string
		after  inboxes
		owner  fsm.CollectorID // of the ledger at /x
		want   []Move
	}{
		"the last path before an abandoned one": {[]string{"/b"}, inboxes{at("/x")}, "", []Move{{"b", "/b", "/x"}}},
		"an abandoned collector":                {nil, inboxes{at("/b"), at("/x")}, "", []Move{{"a", "/a", "/x"}}},
		"two inboxes in the order of paths":     {[]string{"/a", "/b"}, inboxes{at("/y"), at("/x")}, "", []Move{{"a", "/a", "/x"}, {"b", "/b", "/y"}}},
		"the ledger before the order":           {[]string{"/a", "/b"}, inboxes{at("/x"), at("/y")}, "b", []Move{{"b", "/b", "/x"}, {"a", "/a", "/y"}}},
		"a configured id before the ledger":     {[]string{"/a", "/b"}, inboxes{at("/x"), named("/y", "b")}, "b", []Move{{"b", "/b", "/y"}}},
		"a table that lacks the collector":      {[]string{"/unlisted"}, inboxes{at("/x")}, "", []Move{{unlisted, "/unlisted", "/x"}}},
		"a ledger that a move left behind":      {[]string{"/a", "/b"}, inboxes{at("/b"), at("/x")}, "b", []Move{{"a", "/a", "/x"}}},
		"an additional inbox":                   {[]string{"/a", "/b"}, inboxes{at("/a"), at("/b"), at("/x")}, "", nil},
		"another node's collector":              {[]string{"/theirs"}, inboxes{at("/a"), at("/b"), at("/x")}, "", nil},
		"another cluster":                       {[]string{"/a", "/unlisted"}, inboxes{{Cluster: "d", Spool: "/x"}}, "", nil},
		"a new configured id":                   {[]string{"/a"}, inboxes{named("/x", "new")}, "", nil},
		"another collector's ledger":            {[]string{"/a"}, inboxes{at("/x")}, "other", nil},
	} {
		got := findMoves(stored, table, "me", InboxChange{Before: c.before, After: c.after, OwnerAt: func(path string) fsm.CollectorID {
			return map[string]fsm.CollectorID{"/x": c.owner}[path]
		}})
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
