//go:build unix

package each

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// awaitBlocker waits until a node would see a blocker whose reason contains want, or none for "".
func (w *fixture) awaitBlocker(want string) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the blocker "+want, func() (bool, string) {
		c, err := (&Watch{Inbox: w.in}).Count()
		if want == "" {
			return err == nil && c.Blocker == connector.Blocker{}, fmt.Sprintf("%+v; %v", c, err)
		}
		return strings.Contains(c.Blocker.Reason, want) && c.Blocker.Remedy != "", fmt.Sprintf("%+v; %v", c, err)
	})
}

func TestBlockerLastsUntilAnAttemptSucceeds(t *testing.T) {
	w := newFixture(t, "")
	installed := filepath.Join(w.out, "installed")
	w.cfg.Command[2] = "test -e " + installed + " || { echo secret >&2; exit 127; }"
	w.put("a")
	w.start()
	w.awaitBlocker("127")
	if text, err := os.ReadFile(filepath.Join(w.in, relayDir, journalDir, statusFile)); len(text) != statusBytes || strings.Contains(string(text), "secret") {
		t.Errorf("status file: %.200q, %v", text, err)
	}
	if err := os.WriteFile(installed, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	w.awaitBlocker("")
}

func TestBlockerEndsWithItsProcess(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Stdout = writerFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC })
	w.put("a")
	stop := w.start()
	w.awaitBlocker("cannot write the command's output")
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	w.awaitBlocker("")
}

func TestBlockerExpiresWhenNoFileWaits(t *testing.T) {
	w := newFixture(t, "exit 127")
	w.cfg.seams.second, w.cfg.seams.checkInterval = 5*time.Millisecond, 10*time.Millisecond
	w.cfg.seams.backoff = func(int) time.Duration { return 20 * time.Second }
	w.put("a")
	w.start()
	w.awaitBlocker("127")
	w.awaitBlocker("")
}

func TestRepeatedDiskErrorIsABlocker(t *testing.T) {
	for _, suffix := range []string{"a", partSuffix, wholeSuffix} { // taking, writing and publishing
		t.Run(suffix, func(t *testing.T) {
			w, d := newFixture(t, "cat"), disktest.New(t)
			w.cfg.Out, w.cfg.seams.open = w.out, d.Open
			d.FailWhen(func(op disktest.Op) error {
				if op.Name == suffix || suffix != "a" && strings.HasSuffix(op.Name, suffix) {
					return syscall.ENOSPC
				}
				return nil
			})
			w.put("a")
			w.start()
			w.awaitBlocker("no space left")
			d.FailWhen(nil)
			w.awaitBlocker("")
		})
	}
}
