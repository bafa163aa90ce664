package naming

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func mustOpenFormer(t *testing.T, dir string) formerCollectors {
	t.Helper()
	f, err := openFormerCollectors(dir, new(datadir.Backlog), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// pricesTable returns a table with a collector on each node. The collector and its token have the node's id.
func pricesTable(nodes ...string) fsm.Table {
	var all []fsm.Collector
	for _, id := range nodes {
		all = append(all, fsm.Collector{ID: fsm.CollectorID(id), Cluster: "prices", Node: id, Token: id})
	}
	fsm.SortCollectors(all)
	return fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Collectors: all}}, Grants: []fsm.Grant{{Token: "removed", Site: "shop-2"}}}
}

func TestFormerCollectorKeepsItsNameUntilItReturns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	names := func() map[string]string { return map[string]string{"listed": "shop-1", "stays": "hub"} }
	for _, step := range []struct {
		previous, table fsm.Table
		want            map[string]string
	}{
		{pricesTable("listed", "removed", "stays", "unnamed"), pricesTable("stays"), map[string]string{"prices@listed": "shop-1", "prices@removed": "shop-2"}},
		{pricesTable("stays"), pricesTable("listed", "stays"), map[string]string{"prices@removed": "shop-2"}},
	} {
		if err := mustOpenFormer(t, dir).update(step.previous, step.table, names); err != nil {
			t.Fatal(err)
		}
		if f := mustOpenFormer(t, dir); !maps.Equal(f.byQueue(), step.want) || f.Get("removed").Token != "removed" {
			t.Errorf("after a restart: got %v, want %v", f.All(), step.want)
		}
	}
}

func TestOldestFormerCollectorIsForgotten(t *testing.T) {
	t.Parallel()
	f, full := mustOpenFormer(t, t.TempDir()), map[string]FormerCollector{}
	for i := range maxFormerCollectors {
		full[fmt.Sprint(i)] = FormerCollector{NodeName: "shop", LeftMS: int64(i)}
	}
	if err := f.Replace(full); err != nil {
		t.Fatal(err)
	}
	err := f.update(pricesTable("removed"), pricesTable(), func() map[string]string { return nil })
	if err != nil || len(f.All()) != maxFormerCollectors || f.Get("0").NodeName != "" || f.Get("removed").NodeName != "shop-2" {
		t.Errorf("%d records, the oldest is %+v, the newest is %+v: %v", len(f.All()), f.Get("0"), f.Get("removed"), err)
	}
}

func TestDamagedFileOfFormerCollectorsDoesNotStopAMember(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, datadir.FormerCollectorsFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := mustOpenFormer(t, dir).All(); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}
