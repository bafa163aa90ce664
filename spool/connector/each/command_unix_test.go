//go:build unix

package each

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

func TestInputIsKeptUntilItsOutputIsWritten(t *testing.T) {
	for _, failing := range []string{"write", "sync"} {
		t.Run(failing, func(t *testing.T) {
			w := newFixture(t, "cat; exit 0")
			var repaired atomic.Bool
			fail := func(step string) error {
				if step == failing && !repaired.Load() {
					return syscall.ENOSPC
				}
				return nil
			}
			w.cfg.Stdout = writerFunc(func(p []byte) (int, error) { return len(p), fail("write") })
			w.cfg.SyncStdout = func() error { return fail("sync") }
			w.put("a")
			w.start()
			nodetest.Eventually(t, "more failures than --tries", func() (bool, string) {
				all := w.outcomes()
				return len(all) > w.cfg.Tries, fmt.Sprint(all)
			})
			if all := strings.Join(w.outcomes(), ","); strings.Contains(all, "done") || !strings.Contains(w.errorLog(), "no space") {
				t.Errorf("outcomes %s, errors %q", all, w.errorLog())
			}
			repaired.Store(true)
			nodetest.Eventually(t, "success", func() (bool, string) {
				all := w.outcomes()
				return all[len(all)-1] == "a done", fmt.Sprint(all)
			})
		})
	}
}

func TestUnwritableStderrIsIgnored(t *testing.T) {
	w := newFixture(t, "cat >&2")
	w.cfg.Stderr = writerFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC })
	w.put("a")
	w.runUntil("a done")
}

// The command exits while its output is still in the pipe and the reader is stalled.
func TestSlowReaderGetsAllOutput(t *testing.T) {
	const size = 40_000 // more than one read, and less than a pipe holds
	w := newFixture(t, "head -c 40000 /dev/zero")
	w.cfg.seams.outputTimeout = 50 * time.Millisecond
	var got bytes.Buffer
	w.cfg.Stdout = writerFunc(func(p []byte) (int, error) {
		if got.Len() == 0 {
			await.Sleep(t.Context(), 6*w.cfg.seams.outputTimeout)
		}
		return got.Write(p)
	})
	w.put("a")
	w.runUntil("a done")
	if got.Len() != size {
		t.Errorf("got %d of %d bytes", got.Len(), size)
	}
}
