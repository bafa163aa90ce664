package receiving

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// The journals have a file and no report of it, as when the runner or its disk hangs right after the rename.
func TestUnreportedFileHasAnAge(t *testing.T) {
	for _, entry := range []string{"try/1/job", "try/2/job", "later/1700000000.1.1/job"} {
		in := t.TempDir()
		journal := filepath.Join(in, ".relay", "each")
		for _, dir := range []string{"dead", "try", "later", filepath.Dir(entry)} {
			if err := os.MkdirAll(filepath.Join(journal, dir), 0o750); err != nil {
				t.Fatal(err)
			}
		}
		nodetest.MustWrite(t, filepath.Join(journal, "id"), "bucket-relay each 2 "+spool.NewSpoolID().String()+"\n")
		nodetest.MustWrite(t, filepath.Join(journal, entry), "job")
		watch := each.Watch{Inbox: in}
		counts, err := watch.Count()
		if err != nil {
			t.Fatal(err)
		}
		frozen := running(0)
		frozen.Counts = counts
		frozen.Taken, frozen.Waiting = counts.Waiting, 0 // no process holds the test's journal
		s, _ := observe(EachStatus{}, frozen, inbox.Unread{})
		if want := mustStat(t, filepath.Join(journal, entry)).Changed(); s.Work.Files != 1 || !s.Work.Oldest.Equal(want) {
			t.Errorf("%s: got %+v, want 1 file since %s", entry, s.Work, want)
		}
	}
}

func mustStat(t *testing.T, path string) disk.Stat {
	t.Helper()
	dir, err := disk.Open(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = dir.Close() }() // only read
	st, err := dir.Stat(filepath.Base(path))
	if err != nil {
		t.Fatal(err)
	}
	return st
}
