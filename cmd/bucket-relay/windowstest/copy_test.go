//go:build wine && linux

package windowstest

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

// promptCopy avoids the default rest of a minute.
var promptCopy = options{copies: true, outbox: "settle=1s"}

// metadataOf describes everything below dir, including hidden files. Any change of a file changes its ctime.
func metadataOf(t testing.TB, dir string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			st := info.Sys().(*syscall.Stat_t)
			found[path] = fmt.Sprint(st.Ino, st.Nlink, info.Mode(), info.Size(), st.Mtim, st.Ctim)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// awaitCopied waits until the site has delivered all that it has found in its copied directory.
func (s *site) awaitCopied() {
	s.t.Helper()
	await(s.t, "the end of the backlog", func() (bool, string) {
		o := s.outbox()
		isIdle := o.Copy != nil && !o.Copy.Scanning
		return isIdle && o.Queued+o.InFlight+o.Copy.Backlog == 0, asJSON(o)
	})
}

func TestCopySendsEachVersionOnceAndChangesNothing(t *testing.T) {
	t.Parallel()
	s := invite(t, sharedPC, promptCopy)
	want := files{"run.csv": "1", "2026/old.csv": "old"}
	for name, content := range want {
		put(t, s.out, name, content)
	}
	for _, name := range []string{"~$report.xlsx", "Thumbs.db", "desktop.ini", "2026/Thumbs.db"} {
		put(t, s.out, name, "skipped")
	}
	before := metadataOf(t, s.out)
	s.join()
	s.start()
	hub := &consumer{t, s.hub.in, files{}}
	hub.awaitMore(1)
	s.awaitCopied()
	hub.want(want)
	s.kill()
	s.start()
	s.awaitCopied()
	if after := metadataOf(t, s.out); !maps.Equal(after, before) {
		t.Errorf("the directory has changed from\n%v to\n%v", before, after)
	}

	instrument := s.pc.Hold(t, filepath.Join(s.out, "run.csv"), wine.Write, wine.Read)
	instrument.Write("2") // the size stays the same
	instrument.Close()
	awaitFile(t, s.hub.in, "run.csv", "2")
	s.awaitCopied()
	wantFiles(t, s.hub.in, files{"run.csv": "2"})
}

func TestCopyAwaitsAPausedWriter(t *testing.T) {
	t.Parallel()
	s := startSite(t, promptCopy)
	finish := s.pauseWriters()
	s.wantNoWrongBlame()
	want := finish()
	awaitFiles(t, s.hub.in, want)
	s.awaitCopied()
	wantFiles(t, s.hub.in, want)
	wantFiles(t, s.out, want)
}

func TestCopyLosesAndRepeatsNoFileThroughKills(t *testing.T) {
	t.Parallel()
	s := startSite(t, promptCopy)
	hub, sent := &consumer{t, s.hub.in, files{}}, files{}
	for range 5 {
		before := len(sent)
		addBatch(t, sent, s.out)
		hub.awaitMore(before)
		s.kill()
		hub.take()
		s.start()
	}
	hub.awaitMore(len(sent) - 1)
	s.awaitCopied()
	hub.want(sent)
	wantFiles(t, s.out, sent)
}
