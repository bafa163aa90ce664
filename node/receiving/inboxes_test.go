package receiving

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// noNetwork is the Network of tests that do not reload.
type noNetwork struct{ Network }

// mustOpen opens one collector for each id, in a new directory and on a free port.
func mustOpen(t *testing.T, ids ...fsm.CollectorID) *Inboxes {
	t.Helper()
	dataDir := t.TempDir()
	mounts, err := diskguard.OpenMounts(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	in, err := New(t.Context(), Config{
		NetworkID: func() string { return "" },
		DataDir:   dataDir, Network: noNetwork{}, Mounts: mounts, Fail: func(err error) { t.Error(err) }, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	t.Cleanup(func() {
		if err := in.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	for _, id := range ids {
		c := config.Collector{ID: id, Cluster: "c", Address: "127.0.0.1", Spool: filepath.Join(dir, string(id))}
		if err := os.Mkdir(c.Spool, 0o750); err != nil {
			t.Fatal(err)
		}
		if _, err := in.Open(t.Context(), c, "", true); err != nil {
			t.Fatal(err)
		}
	}
	return in
}

func TestHungInboxDoesNotDelayTheChecksOfOthers(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("an open directory cannot be renamed")
	}
	in := mustOpen(t, "a", "b")
	hung, other := in.all()[0], in.all()[1]
	hung.checking.Lock() // as if its check were blocked in a system call
	defer hung.checking.Unlock()
	if err := os.Rename(other.cfg.Spool, other.cfg.Spool+".old"); err != nil {
		t.Fatal(err)
	}
	in.Check(t.Context())
	nodetest.Eventually(t, "inbox b is stuck", func() (bool, string) {
		worst := health.Worst(in.Statuses()[1].Issues)
		return worst.Status == spool.StatusStuck && strings.Contains(worst.Reason, "no longer at its path"), fmt.Sprintf("%+v", worst)
	})
}

// Before version 0.3.0, a node could record the same collector id for two inboxes. The inbox whose
// configuration names that id must keep it, so it is opened first.
func TestCollectorsWithAnIDComeFirst(t *testing.T) {
	all := []config.Collector{{Spool: "/a"}, {Spool: "/b", ID: "x"}, {Spool: "/c"}}
	got := NamedFirst(all)
	if len(got) != 3 || got[0].ID != "x" || got[1].Spool != "/a" || all[0].Spool != "/a" {
		t.Errorf("%+v", got)
	}
}
