package each

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

const (
	smallDiskBytes = 4_000_000
	// fill prints as many bytes as a small disk holds.
	fill = "head -c 4000000 /dev/zero"
)

// useSmallDisk makes all files of the fixture share smallDiskBytes. No directory can be created while they are used up.
func (w *fixture) useSmallDisk() *disktest.Disk {
	free := func() int64 {
		left := int64(smallDiskBytes)
		_ = filepath.WalkDir(filepath.Dir(w.in), func(_ string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return nil // the runner moves files meanwhile
			}
			if info, err := e.Info(); err == nil {
				left -= info.Size()
			}
			return nil
		})
		return max(left, 0)
	}
	d := disktest.New(w.t)
	d.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: free(), TotalBytes: smallDiskBytes} })
	d.FailWhen(func(op disktest.Op) error {
		needsSpace := op.Kind == "mkdir" || op.Kind == "write" || op.Kind == "sync"
		if needsSpace && free() == 0 {
			return syscall.ENOSPC
		}
		return nil
	})
	w.cfg.seams.open = d.Open
	return d
}

func TestAttemptThatFillsTheDiskFails(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		script   string
		isStream bool
	}{
		"result":             {script: fill + ` >"$2"; echo no space >&2; exit 1`},
		"result with exit 0": {script: fill + ` >"$2"`},
		"scratch":            {script: fill + ` >page; echo half >"$2"`},
		"leftover":           {script: fill + ` >"$1.ppm"; echo half >"$2"`},
		"stream":             {script: fill, isStream: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newScratchFixture(t, `if [ $RELAY_NAME = small ]; then echo whole; echo whole >"$2"; exit 0; fi; `+c.script)
			if c.isStream {
				w.cfg.HasResults = false
				w.cfg.Command[len(w.cfg.Command)-1] = "/dev/null"
			}
			w.useSmallDisk()
			w.cfg.Tries = 2
			w.put("large")
			stop := w.start()
			w.await("large again", "large set-aside")
			w.put("small")
			w.await("large again", "large set-aside", "small done")
			mustSucceed(t, stop())
			if why := w.dead()[0].Why; why.Code != codeFillsDisk || !strings.Contains(why.Reason, "own files have filled the disk") {
				t.Errorf("got %+v", why)
			}
			wantFiles(t, "outbox", tree(t, w.out), "small=whole")
		})
	}
}

func TestCopyOfALinkedResultThatFillsTheDiskFails(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `ln "$0/shared" "$2"`)
	nodetest.MustWrite(t, w.beside("shared"), strings.Repeat("x", smallDiskBytes/3))
	w.useSmallDisk()
	w.cfg.Tries = 1
	w.put("a")
	w.runUntil("a set-aside")
}

func TestScratchFilesOfAFullDiskAreNotBelieved(t *testing.T) {
	t.Parallel()
	w := newFixture(t, ": >page")
	w.cfg.Scratch = true
	w.cfg.Tries = 1
	w.useSmallDisk().FailWhen(nil)
	nodetest.MustWrite(t, w.beside("ballast"), strings.Repeat("x", smallDiskBytes))
	w.cfg.seams.backoff = func(int) time.Duration { return 20 * time.Second }
	w.put("a")
	w.runUntil("a again")
}

func TestDiskThatOthersHaveFilledUsesNoAttemptAndItsAlarmEndsWithRoom(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `: >"$2"`)
	w.useSmallDisk().FailWhen(nil)
	nodetest.MustWrite(t, w.beside("ballast"), strings.Repeat("x", smallDiskBytes))
	w.cfg.Tries = 1
	w.cfg.seams.second = time.Second // the blocker does not expire
	w.cfg.seams.backoff = func(int) time.Duration { return 25 * time.Second }
	w.cfg.seams.checkInterval = 10 * time.Millisecond
	w.put("a")
	w.start()
	w.await("a again")
	w.awaitBlocker("no space left")
	mustSucceed(t, os.Remove(w.beside("ballast")))
	w.awaitBlocker("")
	wantFiles(t, "outcomes before the end of the alarm", w.outcomes(), "a again")
}
