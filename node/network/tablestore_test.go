package network

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

func TestTableStoreAcceptsOnlyNewerTables(t *testing.T) {
	a := newTableStore(tableAt(5))
	_, changed := a.get()
	for _, index := range []uint64{0, 4, 5} {
		if a.offer(tableAt(index)) || a.index() != 5 {
			t.Errorf("a table with index %d replaced one with index 5", index)
		}
	}
	select {
	case <-changed:
		t.Error("a change was signaled for an ignored table")
	default:
	}
	if !a.offer(tableAt(6)) || a.index() != 6 {
		t.Error("a newer table was not accepted")
	}
	<-changed
	a.replace(tableAt(2))
	if a.index() != 2 {
		t.Error("replace must ignore the index")
	}
	a.forgetIndex()
	if table, _ := a.get(); table.Index != 0 || len(table.Clusters) != 1 || !a.offer(tableAt(1)) {
		t.Errorf("after forgetIndex: %+v", table)
	}
}

func TestTableIsSavedForTheNextStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		a := openTableStore(dir, log)
		if table, _ := a.get(); table.Index != 0 || len(table.Clusters) != 0 {
			t.Errorf("first start: %+v", table)
		}
		stop := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { a.saveLoop(stop) })
		a.offer(tableAt(7, fsm.Collector{ID: "c1", Cluster: "c", Node: "n", Address: "127.0.0.1", Port: 10100, State: fsm.StateActive}))
		eventually(t, "the file", func() (bool, string) {
			again := openTableStore(dir, log)
			return again.index() == 7, ""
		})
		close(stop)
		wg.Wait()
		table, _ := openTableStore(dir, log).get()
		if c, ok := table.Collector("c1"); !ok || c.Port != 10100 {
			t.Errorf("read again: %+v", table)
		}
	})
}

func TestCorruptTableIsIgnoredWithAWarning(t *testing.T) {
	dir := t.TempDir()
	for _, content := range []string{"", "null", "{}", `{"version":2}`, "\x00\x01", `{"version":1,"sha256":"00","table":{"index":9}}`} {
		mustWrite(t, filepath.Join(dir, datadir.TableFile), content)
		var logged strings.Builder
		a := openTableStore(dir, slog.New(slog.NewTextHandler(&logged, nil)))
		if table, _ := a.get(); table.Index != 0 || len(table.Clusters) != 0 || !strings.Contains(logged.String(), "cannot read the saved table") {
			t.Errorf("%q: %+v, logged %q", content, table, logged.String())
		}
	}
}

func TestFailedTableSaveIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var logged nodetest.Log
		a := openTableStore(filepath.Join(t.TempDir(), "gone"), slog.New(slog.NewTextHandler(&logged, nil)))
		stop := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { a.saveLoop(stop) })
		for i := range uint64(20) {
			a.offer(tableAt(i + 1))
			eventually(t, "the loop picks up the change", func() (bool, string) { return len(a.dirty) == 0, "" })
		}
		eventually(t, "the failure is logged", func() (bool, string) { return logged.Count("cannot save the table") > 0, "" })
		close(stop)
		wg.Wait()
		if n := logged.Count("cannot save the table"); n != 1 {
			t.Errorf("logged %d times, want 1", n)
		}
	})
}

func TestInvalidAssignmentsAreAnError(t *testing.T) {
	dir := t.TempDir()
	for _, content := range []string{
		"", `{"version":1,"collectors":{"/in":{"id":"","port":1}}}`,
		`{"version":1,"collectors":{"/in":{"id":"c","port":65536}}}`, `{"version":1,"collectors":{"/in":{"id":"c","port":-1}}}`,
	} {
		mustWrite(t, filepath.Join(dir, datadir.CollectorsFile), content)
		if _, err := openAssignments(dir, nil); err == nil || !strings.Contains(err.Error(), datadir.CollectorsFile) {
			t.Errorf("%q: %v", content, err)
		}
	}
}

// The last table is on disk when the node stops, even if it arrived just before. A failed save is
// retried.
func TestLastTableIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		a := openTableStore(dir, log)
		blockingDir := a.path + ".tmp"
		if err := os.Mkdir(blockingDir, 0o750); err != nil {
			t.Fatal(err)
		}
		a.offer(tableAt(1))
		stop := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { a.saveLoop(stop) })
		time.Sleep(time.Second)
		if err := os.Remove(blockingDir); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(retry.Work.Limit())
		if got := openTableStore(dir, log).index(); got != 1 {
			t.Errorf("index %d on disk", got)
		}
		for i := range uint64(20) {
			a.offer(tableAt(i + 2))
			if i == 19 {
				close(stop)
			}
		}
		wg.Wait()
		if got := openTableStore(dir, log).index(); got != 21 {
			t.Errorf("index %d on disk after the stop", got)
		}
	})
}

// Two goroutines may save the table at the same time.
func TestConcurrentSavesAreSerialized(t *testing.T) {
	a := openTableStore(t.TempDir(), slog.New(slog.DiscardHandler))
	a.offer(tableAt(1))
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 5 {
				if err := a.save(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func TestPartialClusterIsNeitherSavedNorKept(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	partial := tableAt(5)
	for name, cluster := range partial.Clusters {
		cluster.Partial = true
		partial.Clusters[name] = cluster
	}
	a := openTableStore(dir, log)
	a.offer(partial)
	if err := a.save(); err != nil {
		t.Fatal(err)
	}
	if saved := openTableStore(dir, log).current(); saved.Index != 5 || len(saved.Clusters) != 0 {
		t.Errorf("the saved table is %+v", saved)
	}
	if a.refresh(tableAt(5)); len(a.current().WithoutPartial().Clusters) != 1 {
		t.Error("the complete cluster did not replace the partial one")
	}
}

func TestVanishedWorkerIsNotLoggedAsAbsent(t *testing.T) {
	var log strings.Builder
	s := newTableStore(fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{
		"jobs":  {Name: "jobs", InvitesWorkers: true, Collectors: []fsm.Collector{{ID: "vanished", Cluster: "jobs"}}},
		"sales": {Name: "sales", Collectors: []fsm.Collector{{ID: "shop", Cluster: "sales"}}},
	}})
	s.log = slog.New(slog.NewTextHandler(&log, nil))
	s.setAbsent(map[fsm.CollectorID]time.Time{"vanished": time.Now(), "shop": time.Now()})
	if got := log.String(); strings.Contains(got, "vanished") || !strings.Contains(got, "collector=shop") {
		t.Errorf("the log is %q", got)
	}
}
