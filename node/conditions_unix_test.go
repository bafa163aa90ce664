//go:build unix

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// awaitCondition waits until a spool of the given kind and the node both have the status, and the
// reason and remedy contain the given texts.
func awaitCondition(t *testing.T, n *Node, kind httpapi.Kind, status, reason, remedy string) {
	t.Helper()
	nodetest.Eventually(t, string(kind)+" is "+status, func() (bool, string) {
		for _, s := range n.Spools().Spools {
			st := n.Status()
			if s.Kind == kind && s.Status == status && strings.Contains(s.Reason, reason) && strings.Contains(s.Remedy, remedy) &&
				st.Status == status && strings.HasSuffix(st.Why, s.Reason) && st.Remedy == s.Remedy {
				return true, ""
			}
		}
		return false, fmt.Sprintf("%+v\n%+v", n.Spools(), n.Status())
	})
}

// Delivered files wait for the archive, and the remedy names its path.
func TestOutboxWithAMissingArchiveIsStuck(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		archive := filepath.Join(dir, "archive")
		if err := os.Mkdir(archive, 0o750); err != nil {
			t.Fatal(err)
		}
		cfg.Uploaders[0].Archive = archive
		n := mustOpen(t, cfg)
		awaitCondition(t, n, httpapi.KindOutbox, "ok", "", "")
		if err := os.Remove(archive); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", "f"), "hello")
		awaitCondition(t, n, httpapi.KindOutbox, "stuck", "archive", archive)
		if err := os.Mkdir(archive, 0o750); err != nil {
			t.Fatal(err)
		}
		awaitCondition(t, n, httpapi.KindOutbox, "ok", "", "")
	})
}

// A full inbox is reported even if no node sends to it.
func TestFullInboxIsStuck(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
		cfg.Collectors[0].ReserveBytes = 1 << 60
		awaitCondition(t, mustOpen(t, cfg), httpapi.KindInbox, "stuck", "disk is full", "free space")
	})
}

func TestRemedyOfAFullWorkerWarnsOfALowerReserve(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
		cfg.Collectors[0].ReserveBytes = 1 << 60
		cfg.Collectors[0].Worker = true
		awaitCondition(t, mustOpen(t, cfg), httpapi.KindInbox, "stuck", "disk is full", "less space for its outputs")
	})
}

// A missing inbox is reported even if no node sends to it.
func TestMissingInboxIsStuck(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		if err := os.Rename(filepath.Join(dir, "in"), filepath.Join(dir, "away")); err != nil {
			t.Fatal(err)
		}
		awaitCondition(t, n, httpapi.KindInbox, "stuck", "no longer at its path", filepath.Join(dir, "in"))
	})
}

func TestUnclaimableFilesFailNoProbe(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		if os.Geteuid() == 0 {
			t.Skip("root ignores permissions")
		}
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		out := filepath.Join(dir, "out")
		f, err := os.Create(filepath.Join(out, "a")) // not claimed while it is open
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.Chmod(out, 0o750) })
		if err := os.Chmod(out, 0o550); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the outbox is stuck and the node is not blocked", func() (bool, string) {
			s, blocked := n.Spools().Spools[0], n.reporter.Blocked()
			return s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, "cannot be claimed: permission denied") && blocked == "",
				fmt.Sprintf("%+v %s", s, blocked)
		})
	})
}
