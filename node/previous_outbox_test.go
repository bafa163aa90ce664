package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// mustStrandFile stops a node that has one unsent file, moves its outbox to a path, and creates an empty one.
func mustStrandFile(t *testing.T, dir, to string) {
	t.Helper()
	n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: nobody } ]"))
	mustDrop(t, dir, "stranded", "1")
	nodetest.Eventually(t, "the file", func() (bool, string) { return n.outboxes.Statuses()[0].Queued == 1, fmt.Sprint(n.Spools()) })
	out := filepath.Join(dir, "out")
	if err := errors.Join(n.Close(), os.Rename(out, to), os.Mkdir(out, 0o750)); err != nil {
		t.Fatal(err)
	}
}

func TestOutboxThatWasRenamedDuringAStopIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		old := filepath.Join(dir, "out.old")
		mustStrandFile(t, dir, old)
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		awaitClosedFiles(t, n, 1)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = mustOpen(t, cfg)
		awaitClosedFiles(t, n, 1)

		added := cfg.Uploaders[0]
		added.Name = "old"
		added.Spool = old
		n.outboxes.Reload(append(cfg.Uploaders, added), func() {})
		awaitFile(t, n, filepath.Join(dir, "in", "stranded"), "1")
		awaitClosedFiles(t, n, 0)
	})
}

func TestOutboxThatVanishedDuringAStopIsLogged(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		mustStrandFile(t, dir, filepath.Join(t.TempDir(), "elsewhere"))
		var log nodetest.Log
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = n.Close() }()
		n.outboxes.Check()
		if got := log.Count("may have had unsent files"); got != 1 {
			t.Errorf("got %d warnings, want 1", got)
		}
	})
}
