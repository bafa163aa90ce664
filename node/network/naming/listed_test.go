package naming

import (
	"log/slog"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestOnlyACollectorWithoutABreakHasAllFiles(t *testing.T) {
	t.Parallel()
	dir, start := t.TempDir(), time.Now()
	restart := func() listedCollectors {
		l, err := openListedCollectors(dir, new(datadir.Backlog), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	during := pricesTable("drained", "steady")
	during.Clusters["prices"].Collectors[0].State = fsm.StateDraining
	for hour, table := range []fsm.Table{pricesTable("drained", "returned", "steady"), during, pricesTable("drained", "new", "returned", "steady")} {
		if err := restart().update(table, start.Add(time.Duration(hour)*time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []fsm.CollectorID{"drained", "new", "returned", "steady", "unknown"} {
		if got := restart().activeSince(id, start.Add(time.Minute)); got != (id == "steady") {
			t.Errorf("%s, after a minute: got %t", id, got)
		}
		if got := restart().activeSince(id, start.Add(3*time.Hour)); got != (id != "unknown") {
			t.Errorf("%s, after the last change: got %t", id, got)
		}
	}
}
