package each

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

func (w *fixture) setOption(flag string) {
	w.t.Helper()
	mustSucceed(w.t, os.MkdirAll(filepath.Join(w.in, relayDir), 0o755))
	nodetest.MustWrite(w.t, filepath.Join(w.in, relayDir, flag), "")
}

func TestNumberedInboxImpliesOrder(t *testing.T) {
	t.Parallel()
	const first, second = "000000000001.created", "000000000002.paid"
	for _, ignoresOrder := range []bool{false, true} {
		w := newFixture(t, `case $RELAY_NAME in *created) exit 65;; esac`)
		w.cfg.IgnoresOrder = ignoresOrder
		w.cfg.seams.checkInterval = time.Millisecond
		w.setOption(spool.NumberedFlag)
		w.put(first, second)
		w.start()
		if !ignoresOrder {
			w.awaitCounts("the second file to be held back", func(c Counts) bool { return c.Order.Dead.Files == 1 })
			mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), func(Dead) bool { return true }))
		}
		w.await(first+" set-aside", second+" done")
	}
}

// The node may open the inbox after the runner has started.
func TestRunnerFollowsAnInboxThatGetsSubdirectories(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.cfg.seams.checkInterval = time.Millisecond
	w.put("a")
	w.start()
	w.await("a done")
	w.setOption(spool.SubdirectoriesFlag)
	w.putPath("2026/b")
	w.await("a done", "2026/b done")
}

func TestNoOutputIsPublishedOnABareMountPoint(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.cfg.Out = w.out
	var isGone atomic.Bool
	w.cfg.seams.mountPoint = func(path string) (string, error) {
		if isGone.Load() {
			return "/", nil
		}
		return path, nil
	}
	w.put("a")
	stop := w.start()
	w.await("a done")
	isGone.Store(true)
	w.put("b")
	w.awaitLogged("is not mounted at " + w.out)
	mustSucceed(t, stop())

	w.errors = nil // a start during the outage waits too
	w.start()
	w.awaitLogged("is not mounted at " + w.out)
	w.awaitCounts("the remedy", func(c Counts) bool { return strings.HasSuffix(c.Blocker.Remedy, w.inJournal(outMountFile)) })
	wantFiles(t, "outputs", files(t, w.out), "a=a")
	mustSucceed(t, os.Remove(w.inJournal(outMountFile)))
	nodetest.Eventually(t, "the second output", func() (bool, string) { return len(files(t, w.out)) == 2, w.errorLog() })
}
