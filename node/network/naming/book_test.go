package naming

import (
	"context"
	"log/slog"
	"maps"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// mustOpenBook returns the book of the node "here", whose table never changes.
func mustOpenBook(t *testing.T, dir string, kind config.NetworkKind, table fsm.Table) *Book {
	t.Helper()
	id, err := datadir.OpenIdentity(dir, "here")
	if err != nil {
		t.Fatal(err)
	}
	b, err := Open(Config{
		Name: "here", DataDir: dir, Kind: kind, Identity: id, Logger: slog.New(slog.DiscardHandler),
		Table: func() (fsm.Table, <-chan struct{}) { return table, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestAllListsAgreeOnTheNameOfANode(t *testing.T) {
	t.Parallel()
	table := pricesTable("left", "member", "renamed", "unnamed")
	b := mustOpenBook(t, t.TempDir(), config.KindMember, table)
	sites := []httpapi.Site{{NodeID: "renamed", Name: "bergen"}, {NodeID: "member", Name: "impostor"}}
	b.Record(map[string]string{"left": "lyon", "renamed": "oslo", "unnamed": "depot"})
	b.Attach(Roster{
		Members: func() map[string]string { return map[string]string{"member": "hub", "unnamed": "unnamed"} },
		Sites:   func() []httpapi.Site { return sites },
	})
	for id, want := range map[string]string{"left": "lyon", "member": "hub", "renamed": "bergen", "unnamed": "depot"} {
		got := [...]string{b.AllNodes()[id], b.Collectors(nil).Node(id), b.CollectorsAmong(table, sites).Node(id)}
		if got != [...]string{want, want, want} {
			t.Errorf("node %s: got %q, want %s", id, got, want)
		}
	}
	if name, isPresent := b.PresentNodes()["left"]; isPresent {
		t.Errorf("the removed node %s is present", name)
	}
	if got := b.NodesForSites(); !maps.Equal(got, map[string]string{"member": "hub"}) {
		t.Errorf("sites get the names %v", got)
	}
}

func TestCollectorsHaveTheirNamesAfterARestart(t *testing.T) {
	t.Parallel()
	dir, table := t.TempDir(), pricesTable("stays")
	b := mustOpenBook(t, dir, config.KindClient, table)
	b.Record(map[string]string{"left": "lyon", "stays": "hub"})
	stopped, stop := context.WithCancel(t.Context())
	stop()
	b.Loop(stopped, pricesTable("left", "stays"))
	b.Flush()

	b = mustOpenBook(t, dir, config.KindClient, table)
	for id, want := range map[string]string{"left": "prices on lyon", "stays": "prices on hub", "unknown": ""} {
		if shown, logged := b.Collectors(nil).Name(id), b.RecordedCollector(id); shown != want || logged != want {
			t.Errorf("collector %s: shown as %q and logged as %q, want %q", id, shown, logged, want)
		}
	}
	if got := b.Collectors(map[string]string{"prices@left": "paris"}).Node("left"); got != "paris" {
		t.Errorf("got %q, want the name that the queue knows", got)
	}
}

func TestOnlyAClientNodeRecordsTheNameThatASenderStates(t *testing.T) {
	t.Parallel()
	for kind, want := range map[config.NetworkKind]string{config.KindClient: "hub", config.KindMember: "", config.KindStatic: ""} {
		b := mustOpenBook(t, t.TempDir(), kind, fsm.Table{})
		b.RecordSender("id", "hub")
		if got := b.AllNodes()["id"]; got != want {
			t.Errorf("kind %v: got %q, want %q", kind, got, want)
		}
	}
}
