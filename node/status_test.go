package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestNodeWithAStoppedInboxIsBlocked(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		if why := n.reporter.Blocked(); why != "" {
			t.Errorf("blocked: %s", why)
		}
		in := filepath.Join(dir, "in")
		if err := os.Rename(in, in+".old"); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", "f"), "waits")
		nodetest.Eventually(t, "blocked", func() (bool, string) {
			why := n.reporter.Blocked()
			return strings.HasPrefix(why, "inbox c1: "), why
		})
		if err := os.Rename(in+".old", in); err != nil {
			t.Fatal(err)
		}
		awaitFile(t, n, filepath.Join(in, "f"), "waits")
		nodetest.Eventually(t, "not blocked", func() (bool, string) { return n.reporter.Blocked() == "", n.reporter.Blocked() })
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if why := n.reporter.Blocked(); why != "stopping" {
			t.Errorf("after Close, Blocked returns %q", why)
		}
	})
}

// A node that has not joined a network yet can claim files but cannot send them.
func TestNodeWithoutATableIsBlocked(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir, gossip := t.TempDir(), fmt.Sprintf("127.0.0.1:%d", nodetest.FreePort(t))
		file := filepath.Join(dir, "relay.yaml")
		if err := os.Mkdir(filepath.Join(dir, "out"), 0o750); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, file, fmt.Sprintf("name: n1\ndata_dir: data\nhttp: 127.0.0.1:0\nraft: 127.0.0.1:0\ngossip: %[1]s\n"+
			"network: { bootstrap_expect: 2, join: [ %[1]s ] }\nuploaders: [ { spool: out, nexthop: '\"c\"' } ]\n", gossip))
		n := mustOpen(t, mustLoadFile(t, file))
		nodetest.Eventually(t, "the reason", func() (bool, string) {
			why := n.reporter.Blocked()
			return strings.HasPrefix(why, "no table yet: forming the network: found 1 of 2"), why
		})
	})
}

func TestFreeSpaceOfEveryDiskIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpen(t, relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]"))
		if diskguard.SpaceAt(t.TempDir()).SizeBytes == 0 {
			t.Skip("free space is unknown on this system")
		}
		nodetest.Eventually(t, "the disk of the data directory", func() (bool, string) { return n.Status().Disk != nil, "" })
		for _, s := range n.Spools().Spools {
			if s.Disk == nil || s.Disk.FreeBytes <= 0 || s.Disk.SizeBytes < s.Disk.FreeBytes || s.Disk.ReserveBytes <= 0 {
				t.Errorf("%s %s: %+v", s.Kind, s.Name, s.Disk)
			}
		}
	})
}

func TestStatusWarnsOfAHistoryThatCannotBeOpened(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
		if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(cfg.DataDir, "history"), "not a directory")
		if warnings := mustOpen(t, cfg).Status().Warnings; !strings.Contains(strings.Join(warnings, "\n"), "cannot open the file history") {
			t.Errorf("warnings: %q", warnings)
		}
	})
}

func TestStatusWarnsOfAHistoryThatCoversLessThanAWeek(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
		cfg.Log.HistoryBytes = 1e6
		n := mustOpen(t, cfg)
		for range 1000 {
			n.history.Add([]history.Event{{At: time.Now(), Kind: history.Delivered, Name: strings.Repeat("x", 1000)}})
		}
		nodetest.Eventually(t, "the warning", func() (bool, string) {
			warnings := strings.Join(n.Status().Warnings, "\n")
			return strings.Contains(warnings, "to cover 7 days, set history_size to"), warnings
		})
	})
}
