package network

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
)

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
