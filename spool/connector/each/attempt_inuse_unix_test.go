//go:build unix

package each

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// windowsFixture runs under the rules of Windows. Files in use fail at once, without the wait for a scanner.
func windowsFixture(t *testing.T, script string) (*fixture, *disktest.NTFS) {
	t.Helper()
	w, ntfs := newFixture(t, script), disktest.NewNTFS(disk.Open)
	w.cfg.Out = w.out
	w.cfg.seams.open = func(path string) (disk.Dir, error) { return ntfs.OpenRaw(path) }
	return w, ntfs
}

// putInJournal creates a file below .relay/each with the content "held", and returns its path.
func (w *fixture) putInJournal(name string) string {
	w.t.Helper()
	path := filepath.Join(w.in, relayDir, journalDir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		w.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("held"), 0o644); err != nil {
		w.t.Fatal(err)
	}
	return path
}

func (w *fixture) awaitFileInUse() {
	w.t.Helper()
	nodetest.Eventually(w.t, "a report of the file in use", func() (bool, string) {
		return strings.Contains(w.errorLog(), spool.ErrInUse.Error()), w.errorLog()
	})
}

// passHeldFile checks that another file is done before the file "held" is released, and that each is published once.
func (w *fixture) passHeldFile(release func()) {
	w.t.Helper()
	w.put("other")
	w.await("other done")
	release()
	w.await("other done", "held done")
	wantFiles(w.t, "outbox", tree(w.t, w.out), "held=held", "other=other")
	if log := w.errorLog(); strings.Contains(log, "all files wait") {
		w.t.Errorf("all files were paused: %s", log)
	}
}

func TestNewFileInUseDelaysOnlyItself(t *testing.T) {
	w, ntfs := windowsFixture(t, "cat")
	w.put("held")
	release := ntfs.Hold(t, filepath.Join(w.in, "held"), disktest.DeniesDeletion)
	w.start()
	w.passHeldFile(release)
}

func TestWaitingFileInUseDelaysOnlyItself(t *testing.T) {
	w, ntfs := windowsFixture(t, "cat")
	release := ntfs.Hold(t, w.putInJournal("later/1.1.1/held"), disktest.DeniesDeletion)
	w.putInJournal("later/2.1.1/behind")
	w.start()
	w.await("behind done")
	release()
	w.await("behind done", "held done")
	if log := w.errorLog(); strings.Contains(log, "all files wait") {
		t.Errorf("all files were paused: %s", log)
	}
}

func TestFileThatIsOpenedDuringItsCommandDelaysOnlyItself(t *testing.T) {
	for name, pattern := range map[string]string{"input": "in/.relay/each/try/1/*/held", "output": "out/.each/*/1.held.part"} {
		t.Run(name, func(t *testing.T) {
			w, ntfs := windowsFixture(t, "")
			top := filepath.Dir(w.in)
			w.cfg.Command[2] = fmt.Sprintf("until [ -e %q/go ]; do sleep 0.01; done; cat", top)
			w.put("held")
			w.start()
			var found []string
			nodetest.Eventually(t, "the running attempt", func() (bool, string) {
				found, _ = filepath.Glob(filepath.Join(top, pattern))
				return len(found) == 1, fmt.Sprint(found)
			})
			release := ntfs.Hold(t, found[0], disktest.DeniesDeletion)
			if err := os.WriteFile(filepath.Join(top, "go"), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			w.awaitFileInUse()
			w.passHeldFile(release)
		})
	}
}

func TestStartWaitsForAnInterruptedFileInUse(t *testing.T) {
	w, ntfs := windowsFixture(t, "cat")
	release := ntfs.Hold(t, w.putInJournal("try/1/"+workPath("held")), disktest.DeniesDeletion)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, t.Context(), w.cfg) }()
	w.awaitFileInUse()
	release()
	w.await("held done")
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
