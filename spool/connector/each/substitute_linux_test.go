package each

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// dropTags removes the tags of files in an inbox that acknowledges processed files, as `rsync -a` does.
func (w *fixture) dropTags(paths ...string) {
	w.t.Helper()
	mustSucceed(w.t, os.MkdirAll(filepath.Join(w.in, relayDir), 0o755), os.WriteFile(filepath.Join(w.in, trackingFlag), nil, 0o644))
	for _, path := range paths {
		mustSucceed(w.t, unix.Removexattr(path, tagAttribute))
	}
}

func TestUnreadFileWithoutItsTagIsTrackedByItsPath(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `test -e fixed || exit 65; cat "$1"`)
	w.useOutbox()
	f := w.track("a")
	w.dropTags(filepath.Join(w.in, "a"))
	w.runUntil("a set-aside")
	w.wantState(f, "failed: exit code 65")
	mustSucceed(t, os.Mkdir(filepath.Join(w.in, "a"), 0o755), os.WriteFile(w.beside("fixed"), nil, 0o644), DeadLetters{Inbox: w.in}.Retry(t.Context(), allDead))
	w.wantState(f, "pending") // the file has returned under another name
	w.start()
	w.await("a set-aside", "a~2 done")
	w.wantState(f, "pending")
	w.deliverOutput("a~2")
	w.awaitState(f, "processed")
}

func TestDeadLetterWithoutItsTagIsNotDiscarded(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, "exit 65")
	w.cfg.seams.checkInterval = 10 * time.Millisecond
	f := w.track("a")
	w.runUntil("a set-aside")
	w.dropTags(glob(w.inJournal(deadDir, "*[0-9a-f].a"))...)
	w.start()
	nodetest.Eventually(t, "the report", func() (bool, string) { return w.errorLog() != "", "" })
	if w.wantState(f, "failed: exit code 65"); !strings.Contains(w.errorLog(), "rsync -aHAX") {
		t.Errorf("report: %s", w.errorLog())
	}
	mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.awaitState(f, "discarded")
}

func TestDiscardedFileWithoutItsTagDoesNotAffectALaterFile(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `test "$(cat)" = later || exit 65`)
	first := w.track("a")
	w.dropTags(filepath.Join(w.in, "a"))
	w.runUntil("a set-aside")
	mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.wantState(first, "discarded")
	later := PutTracked(t, w.in, "a", "later", "")
	w.runUntil("a set-aside", "a done")
	w.wantState(later, "processed")
}
