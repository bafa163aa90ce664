package naming

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// runLoop runs a book's loop until it has handled a change from the previous table to its own.
func runLoop(b *Book, previous fsm.Table) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { b.Loop(ctx, previous) })
	synctest.Wait()
	cancel()
	wg.Wait()
	b.Flush()
}

// A client node records a name only when it gets a table, which may be long before the worker leaves.
func TestOnlyWorkersThatLeftBeforeTheHistoryAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		b := mustOpenBook(t, dir, config.KindClient, pricesTable("late", "stays"))
		b.Record(map[string]string{"early": "farm-early", "late": "farm-late", "stays": "farm-stays", "site": "shop"})
		runLoop(b, pricesTable("early", "late", "site", "stays"))
		time.Sleep(time.Hour)
		historyBegins := time.Now()
		time.Sleep(time.Hour)
		runLoop(mustOpenBook(t, dir, config.KindClient, pricesTable("stays")), pricesTable("late", "stays"))

		b = mustOpenBook(t, dir, config.KindClient, pricesTable("stays"))
		b.ForgetWorkers(historyBegins)
		runLoop(b, pricesTable("stays"))

		b = mustOpenBook(t, dir, config.KindClient, pricesTable("stays"))
		if got := slices.Sorted(maps.Keys(b.RecordedNodes())); !slices.Equal(got, []string{"late", "site", "stays"}) {
			t.Errorf("the nodes are %v", got)
		}
		if got := slices.Sorted(maps.Keys(b.FormerCollectors())); !slices.Equal(got, []string{"late", "site"}) {
			t.Errorf("the former collectors are %v", got)
		}
	})
}

func TestWorkersDisplaceNoLastingNode(t *testing.T) {
	t.Parallel()
	nodes := mustOpenNodeNames(t, t.TempDir())
	nodes.byID["site"] = nodeName{Name: "shop", SeenMS: 1}
	workers := map[string]string{}
	for i := range maxNodeNames {
		workers[fmt.Sprint(i)] = fsm.WorkerName("farm", fmt.Sprint(i))
	}
	nodes.add(workers)
	if got := nodes.all(); len(got) != maxNodeNames || got["site"] != "shop" {
		t.Errorf("%d names, and the site has %q", len(got), got["site"])
	}

	former := mustOpenFormer(t, t.TempDir())
	full := map[string]FormerCollector{"site": {NodeName: "shop", LeftMS: 1}}
	for i := range maxFormerCollectors - 1 {
		full[fmt.Sprint(i)] = FormerCollector{NodeName: "farm", LeftMS: 2, IsWorker: true}
	}
	if err := former.Replace(full); err != nil {
		t.Fatal(err)
	}
	err := former.update(pricesTable("new"), pricesTable(), func() map[string]string { return map[string]string{"new": "farm-new"} })
	if err != nil || len(former.All()) != maxFormerCollectors || former.Get("site").NodeName != "shop" || !former.Get("new").IsWorker {
		t.Errorf("%d records, the site has %+v, the worker has %+v: %v", len(former.All()), former.Get("site"), former.Get("new"), err)
	}
}
