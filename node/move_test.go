package node

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// movingNode is a member or a site that relays to its own inboxes of cluster c.
type movingNode struct {
	*Node
	t        *testing.T
	dir      string
	network  string // the settings that connect it to its network
	settings string // further settings of each inbox
	ports    [2]int // of the inboxes
	log      nodetest.Log
}

func memberSettings(t *testing.T) string {
	return fmt.Sprintf("raft: 127.0.0.1:%d\ngossip: 127.0.0.1:%d\nnetwork: { bootstrap_expect: 1 }", nodetest.FreePort(t), nodetest.FreePort(t))
}

// newMovingNode starts a node whose inbox is the directory "old", and waits for its collector.
func newMovingNode(t *testing.T, site bool, settings string) *movingNode {
	m := &movingNode{t: t, dir: t.TempDir(), network: memberSettings(t), settings: settings, ports: [2]int{nodetest.FreePort(t), nodetest.FreePort(t)}}
	if site {
		hub := filepath.Join(t.TempDir(), "relay.yaml")
		nodetest.MustWrite(t, hub, "name: hub\ndata_dir: data\nhttp: 127.0.0.1:0\n"+m.network)
		m.network = fmt.Sprintf("network: { servers: [ 'http://%s' ] }", mustOpen(t, mustLoadFile(t, hub)).Addr())
	}
	m.restart("old")
	m.awaitCollectors(1)
	return m
}

func (m *movingNode) path(elem ...string) string { return filepath.Join(m.dir, filepath.Join(elem...)) }

func (m *movingNode) configure(inboxes ...string) config.Config {
	var entries []string
	for i, name := range inboxes {
		entries = append(entries, fmt.Sprintf("{ cluster: c, port: %d, spool: %s%s }", m.ports[i], name, m.settings))
	}
	for _, name := range append([]string{"out"}, inboxes...) {
		if err := os.MkdirAll(m.path(name), 0o750); err != nil {
			m.t.Fatal(err)
		}
	}
	nodetest.MustWrite(m.t, m.path("relay.yaml"), fmt.Sprintf("name: n1\ndata_dir: data\nhttp: 127.0.0.1:0\n%s\n"+
		"uploaders: [ { spool: out, nexthop: [ { match: '', cluster: c } ] } ]\ncollectors: [ %s ]\n", m.network, strings.Join(entries, ", ")))
	return mustLoadFile(m.t, m.path("relay.yaml"))
}

func (m *movingNode) stop() {
	if m.Node != nil {
		if err := m.Close(); err != nil {
			m.t.Error(err)
		}
	}
}

func (m *movingNode) restart(inboxes ...string) {
	m.stop()
	var err error
	if m.Node, err = environmentOf(m.t).Open(m.t.Context(), m.configure(inboxes...), "test", slog.New(slog.NewTextHandler(&m.log, nil))); err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(m.stop)
}

func (m *movingNode) reload(inboxes ...string) httpapi.Reloaded {
	done, err := m.apply(m.configure(inboxes...))
	if err != nil {
		m.t.Fatal(err)
	}
	return done
}

// awaitCollectors waits until the node is ready and the table has count collectors, and returns them.
func (m *movingNode) awaitCollectors(count int) (all []fsm.Collector) {
	m.t.Helper()
	nodetest.Eventually(m.t, "the collectors are registered", func() (bool, string) {
		status := m.Status()
		all = m.Table().Clusters["c"].Collectors
		return status.Ready && len(all) == count, fmt.Sprintf("%+v %+v", all, status)
	})
	return all
}

// put uploads a file under its name as the idempotency key, and returns the status of the response.
func (m *movingNode) put(c fsm.Collector, name string) int {
	status, _ := putWithKey(m.t, simnet.Client(m.t), "http://"+c.HostPort()+"/"+name, "", `"`+name+`"`, "text")
	return status
}

func TestMovedInboxKeepsItsCollector(t *testing.T) {
	t.Parallel()
	byReload := func(t *testing.T, m *movingNode) {
		done := m.reload("new")
		if text := strings.Join(done.Changed, "\n"); len(done.Failed) > 0 || !strings.Contains(text, "keeps its queues") || strings.Contains(text, "collectors rm") {
			t.Errorf("%+v", done)
		}
	}
	byRestart := func(_ *testing.T, m *movingNode) { m.restart("new") }
	for name, c := range map[string]struct {
		site     bool
		settings string
		move     func(*testing.T, *movingNode)
	}{
		"member by reload":  {move: byReload},
		"member by restart": {move: byRestart},
		"site by reload":    {site: true, move: byReload},
		"site by restart":   {site: true, move: byRestart},
		"configured id":     {settings: ", id: mine", move: byReload},
		"renamed directory": {move: func(t *testing.T, m *movingNode) {
			if err := os.Rename(m.path("old"), m.path("new")); err != nil {
				t.Fatal(err)
			}
			byReload(t, m)
			if err := os.Remove(m.path("new", "first")); err != nil { // as the consumer does
				t.Fatal(err)
			}
		}},
		"symbolic link": {move: func(t *testing.T, m *movingNode) {
			if err := errors.Join(os.Remove(m.path("old", "first")), os.Symlink("old", m.path("new"))); err != nil {
				t.Skip(err)
			}
			byReload(t, m)
		}},
		"removed and added later": {move: func(t *testing.T, m *movingNode) {
			m.restart()
			isNotice := func(p httpapi.ListedProblem) bool { return p.Code == spool.CodeUnconfigured }
			if !slices.ContainsFunc(m.reporter.Problems().Problems, isNotice) {
				t.Error("no problem names the abandoned collector")
			}
			mustDrop(t, m.dir, "queued", "text")
			m.reload("new")
			awaitFile(t, m.Node, m.path("new", "queued"), "text")
		}},
		"without a record of paths": {move: func(t *testing.T, m *movingNode) {
			m.stop()
			if err := os.Remove(m.path("data", datadir.InboxesFile)); err != nil {
				t.Fatal(err)
			}
			m.restart("new")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				m := newMovingNode(t, c.site, c.settings)
				before := m.awaitCollectors(1)[0]
				if status := m.put(before, "first"); status != http.StatusCreated {
					t.Fatalf("status %d", status)
				}
				c.move(t, m)
				mustDrop(t, m.dir, "second", "text")
				awaitFile(t, m.Node, m.path("new", "second"), "text")
				if after := m.awaitCollectors(1)[0]; after.ID != before.ID {
					t.Fatalf("the collector was %+v, and is %+v", before, after)
				}
				status := m.put(before, "first") // as a sender that missed its receipt does
				if again, _ := filepath.Glob(m.path("new", "first*")); status >= 300 || len(again) > 0 {
					t.Errorf("the repeated upload got status %d and published %v", status, again)
				}
			})
		})
	}
}

// The path of a new inbox derives the id that the moved inbox has kept.
func TestNewInboxAtAVacatedPathGetsItsOwnCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		m := newMovingNode(t, false, "")
		id := m.awaitCollectors(1)[0].ID
		m.reload("new")
		m.reload("new", "old")
		m.awaitCollectors(2)
		nodetest.Eventually(t, "the uploader has the new table", func() (bool, string) {
			targets := m.Spools().Spools[0].Targets
			return len(targets) == 2, fmt.Sprintf("%+v", targets)
		})
		mustDrop(t, m.dir, "a", "text")
		awaitFile(t, m.Node, m.path("new", "a"), "text")
		awaitFile(t, m.Node, m.path("old", "a"), "text")
		if got := mustIndex[string](t, m.path("data"), datadir.InboxesFile, "inboxes").Get(string(id)); got != m.path("new") {
			t.Errorf("collector %s has the inbox %s", id, got)
		}
	})
}

// The directory that an inbox has left still has its ledger. That ledger must neither give the next
// inbox there a new collector, nor make it acknowledge files that only the first inbox has published.
func TestInboxMovesToTheFormerDirectoryOfAnother(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		m := newMovingNode(t, false, "")
		m.reload("old", "second")
		all := m.awaitCollectors(2)
		second := all[slices.IndexFunc(all, func(c fsm.Collector) bool { return c.Port == m.ports[1] })]
		m.put(second, "first")
		m.reload("new", "second")

		done := m.reload("new", "old")
		if text := strings.Join(done.Changed, "\n"); !strings.Contains(text, "("+string(second.ID)+") moved") {
			t.Fatalf("the reload reports %q", text)
		}
		if failed := strings.Join(done.Failed, "\n"); !strings.Contains(failed, ".relay/ledger*") {
			t.Fatalf("the reload does not reject the other ledger: %q", failed)
		}
		ledger, _ := filepath.Glob(m.path("old", ".relay", "ledger*"))
		for _, path := range ledger {
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
		}
		mustDrop(t, m.dir, "a", "text")
		m.reload("new", "old")
		awaitFile(t, m.Node, m.path("old", "a"), "text")
		m.awaitCollectors(2)
		status := m.put(second, "first") // as a sender that missed its receipt does
		if again, _ := filepath.Glob(m.path("old", "first*")); status >= 300 || len(again) > 0 {
			t.Errorf("the repeated upload got status %d and published %v", status, again)
		}
	})
}

func TestMovedInboxWaitsForItsFormerLedger(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		m := newMovingNode(t, false, ", numbered: true")
		c := m.awaitCollectors(1)[0]
		m.put(c, "first")
		m.reload()
		other, err := inbox.Open(t.Context(), inbox.Config{Dir: m.path("old"), Numbered: true})
		if err != nil {
			t.Fatal(err)
		}
		if failed := strings.Join(m.reload("new").Failed, "\n"); !strings.Contains(failed, "former directory") || !strings.Contains(failed, m.path("old")) {
			t.Errorf("the reload reports %q", failed)
		}
		if status := m.put(c, "first"); status != http.StatusServiceUnavailable {
			t.Errorf("status %d without the former ledger", status)
		}
		if err := other.Close(); err != nil {
			t.Fatal(err)
		}
		m.restart("new") // imports the ledger
		m.restart("new") // must not forget the last number
		m.put(c, "first")
		m.put(c, "second")
		if got, _ := filepath.Glob(m.path("new", "0*")); len(got) != 1 || !strings.Contains(filepath.Base(got[0]), "02") || !strings.HasSuffix(got[0], "second") {
			t.Errorf("the new inbox has %v, want the second file with number 2", got)
		}
	})
}
