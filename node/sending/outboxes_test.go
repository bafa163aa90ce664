package sending

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// staticNetwork is a Network with one collector, c1 of cluster c, which is unreachable.
type staticNetwork struct{}

func (staticNetwork) ID() string                      { return "" }
func (staticNetwork) Down() map[fsm.CollectorID]bool  { return nil }
func (staticNetwork) AwaitsFounders(uint64) bool      { return false }
func (staticNetwork) Refusal(string) spool.Condition  { return spool.Condition{} }
func (staticNetwork) Outdated() spool.Condition       { return spool.Condition{} }
func (staticNetwork) AwaitingTable() spool.Condition  { return spool.Condition{} }
func (staticNetwork) TokenRejection() string          { return "" }
func (staticNetwork) Loopback() network.LoopbackCheck { return network.LoopbackCheck{} }
func (staticNetwork) Resumed() <-chan struct{}        { return nil }

func (staticNetwork) Table() (fsm.Table, <-chan struct{}) {
	c1 := fsm.Collector{ID: "c1", Cluster: "c", Address: "127.0.0.1", Port: 1, State: fsm.StateActive}
	return fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Name: "c", Mode: fsm.ModeAll, Collectors: []fsm.Collector{c1}}}}, nil
}

// mustStart opens one empty outbox named "out". None of the loops run.
func mustStart(t *testing.T) (*Outboxes, *role) {
	t.Helper()
	return mustStartIn(t, staticNetwork{})
}

func mustStartIn(t *testing.T, nw Network) (*Outboxes, *role) {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "out"), 0o750), os.Mkdir(filepath.Join(dir, "data"), 0o750)); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(dir, "relay.yaml"), `{ data_dir: data, uploaders: [ { spool: out, name: out, nexthop: '"c"' } ] }`)
	cfg, err := config.Load(filepath.Join(dir, "relay.yaml"), func(string) string { return "" }, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	mounts, err := diskguard.OpenMounts(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	o, err := New(t.Context(), Config{
		Outboxes: cfg.Uploaders, DataDir: cfg.DataDir, Network: nw, NodeNames: func() map[string]string { return nil },
		Mounts: mounts, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = o.Close(context.Background()) }) // fails if the test has damaged the outbox
	if err := o.Start(t.Context()); err != nil || len(o.dirs.roles()) != 1 {
		t.Fatalf("start: %v, %+v", err, o.Statuses())
	}
	return o, o.dirs.roles()[0]
}

// While another program removes a large outbox recursively, the node must not recreate the outbox's
// directories, or the removal would fail.
func TestOutboxIsNotRecreatedDuringItsRemoval(t *testing.T) {
	t.Parallel()
	o, r := mustStart(t)
	if err := os.RemoveAll(r.cfg.Spool + "/.relay/done"); err != nil {
		t.Fatal(err)
	}
	o.checkLocation(o.dirs.currentAt(r.cfg.Spool))
	if err := r.outbox.CheckLocation(); !errors.Is(err, outbox.ErrRemoved) {
		t.Errorf("the outbox was reopened: %v", err)
	}
}

// lateNetwork is a staticNetwork whose table is empty until hasTable is set.
type lateNetwork struct {
	staticNetwork
	hasTable atomic.Bool
}

func (n *lateNetwork) Table() (fsm.Table, <-chan struct{}) {
	if !n.hasTable.Load() {
		return fsm.Table{}, nil
	}
	return n.staticNetwork.Table()
}

func TestOldClaimIsConvertedWhenTheTableArrives(t *testing.T) {
	t.Parallel()
	nw := new(lateNetwork)
	o, r := mustStartIn(t, nw)
	relay := filepath.Join(r.cfg.Spool, ".relay")
	entry := spool.ID{Epoch: 7, Seq: 1}.FileName("a")
	o.closeToReopen(o.dirs.currentAt(r.cfg.Spool))
	if err := os.Mkdir(filepath.Join(relay, "claimed"), 0o750); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(relay, "claimed", entry), "text")
	nodetest.Eventually(t, "the claim to be reported", func() (bool, string) {
		o.Check()
		roles := o.dirs.roles()
		return len(roles) == 1 && len(roles[0].outbox.Stats().Waiting) == 1, fmt.Sprint(o.Statuses())
	})

	nw.hasTable.Store(true)
	o.Router.route()
	select {
	case <-o.Moved():
	default:
		t.Fatal("no check was requested")
	}
	nodetest.Eventually(t, "the claim to be queued under its id", func() (bool, string) {
		o.Check()
		_, err := os.Stat(filepath.Join(relay, "queues", "c@c1", entry))
		return err == nil && len(o.dirs.roles()) == 1, fmt.Sprint(err)
	})
}
