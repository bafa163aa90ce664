package network

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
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
