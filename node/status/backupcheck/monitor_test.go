package backupcheck

import (
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// member is the state that a Monitor watches.
type member struct {
	fsm.View
	keys *keyring.Ring
	dir  string
}

// newBackedUpMember returns a member whose backup does not describe the network keys, as after a restore.
func newBackedUpMember(t *testing.T) *member {
	m := &member{keys: keyring.NewRing(keyring.NewKey(time.Now())), dir: t.TempDir(), View: fsm.View{
		Applied: 10, NetworkID: "net", Nodes: []fsm.Node{{ID: "n1"}}, Tokens: []fsm.Token{{ID: "t1"}},
		Table: fsm.Table{Grants: []fsm.Grant{{Token: "t1"}}, Clusters: map[fsm.ClusterName]fsm.Cluster{
			"orders": {Collectors: []fsm.Collector{{ID: "in", Port: 1, State: fsm.StateActive}}},
		}},
	}}
	raw, err := Encode(httpapi.Backup{Saved: time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC), NetworkID: "net", Index: 10, Digests: digestsOf(m.View)})
	if err == nil {
		err = datadir.WriteFile(m.dir+"/"+datadir.BackupFile, raw)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *member) start() *Monitor {
	return Open(Config{
		Name: "hub", ConfigFile: "relay.yaml", DataDir: m.dir, Backlog: new(datadir.Backlog), Logger: slog.New(slog.DiscardHandler),
		View: func() (fsm.View, error) { return m.View, nil }, Keys: func() *keyring.Ring { return m.keys },
	})
}

func TestOnlyChangesThatARestoreWouldLoseAreReported(t *testing.T) {
	t.Parallel()
	inbox := func(m *member) *fsm.Collector { return &m.Table.Clusters["orders"].Collectors[0] }
	cases := map[string]struct {
		change func(*member)
		want   string
	}{
		"a heartbeat or an election": {func(m *member) { m.Table.Index++ }, ""},
		"an inbox's new address":     {func(m *member) { inbox(m).Port++ }, ""},
		"the replay of the log":      {func(m *member) { m.Applied, m.Tokens = 3, nil }, ""},
		"a second member":            {func(m *member) { m.Nodes, m.Tokens = make([]fsm.Node, 2), nil }, ""},
		"a token":                    {func(m *member) { m.Tokens = append(m.Tokens, fsm.Token{ID: "t2"}) }, "its tokens have changed since its last backup at 2026-07-01T12:00:00Z"},
		"a revocation":               {func(m *member) { m.Table.Revoked = []string{"t1"} }, "its revocations have"},
		"a site's rights":            {func(m *member) { m.Table.Grants[0].Scopes = []string{"send:orders"} }, "its sites have"},
		"a drained inbox":            {func(m *member) { inbox(m).State = fsm.StateDraining }, "its inboxes have"},
		"a removed cluster":          {func(m *member) { m.Table.Clusters = nil }, "its clusters and inboxes have"},
		"a network key":              {func(m *member) { m.keys = keyring.NewRing(keyring.NewKey(time.Now())) }, "its network keys have"},
		"another network":            {func(m *member) { m.NetworkID = "other" }, "knows of no backup"},
		"a routing key": {func(m *member) {
			c := m.Table.Clusters["orders"]
			c.Key = regexp.MustCompile("^a")
			m.Table.Clusters["orders"] = c
		}, "its clusters have"},
	}
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		m, want := newBackedUpMember(t), cases[name].want
		running := m.start()
		if issues := running.Issues(); len(issues) > 0 {
			t.Fatalf("a member without changes has %+v", issues)
		}
		m.Applied++
		cases[name].change(m)
		for _, monitor := range []*Monitor{running, m.start()} {
			var got string
			for _, issue := range monitor.Issues() {
				got += issue.Reason
			}
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}
