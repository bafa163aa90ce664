package inbox

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// withReplacement runs a test in simulated time, with an inbox in which "a=new" has just replaced "a=old".
func withReplacement(t *testing.T, test func(t *testing.T, in *Inbox, dir string), change ...func(*Config)) {
	synctest.Test(t, func(t *testing.T) {
		dir := disktest.MemDir(t)
		in := mustInbox(t, dir, change...)
		north.mustSend(t, in, 1, "old")
		north.mustSend(t, in, 2, "new")
		test(t, in, dir)
	})
}

// wantAfterCheck compares the files of an inbox after its periodic check.
func wantAfterCheck(t *testing.T, in *Inbox, what, wanted string) {
	t.Helper()
	in.checkDisk()
	synctest.Wait()
	want(t, what, files(t, in.cfg.Dir), wanted)
}

func TestVersionThatIsRemovedSoonAfterItsReplacementArrivesAgain(t *testing.T) {
	t.Parallel()
	onEachFileSystem(t, func(t *testing.T, open func(*Config)) {
		withReplacement(t, func(t *testing.T, in *Inbox, dir string) {
			time.Sleep(replacementTime - time.Second)
			wantAfterCheck(t, in, "before the removal", "a=new")
			mustRemove(t, dir, "a")
			wantAfterCheck(t, in, "after the removal", "a=new")
			tag, _ := in.tags.tagAt(in.dirs.root, "a", "a")
			want(t, "it is flagged", spool.PossibleDuplicate(tag), true)
			north.mustSend(t, in, 3, "next")
			want(t, "the next version replaces it", files(t, dir), "a=next")

			wantErr(t, "move", os.Rename(filepath.Join(dir, "a"), filepath.Join(dir, "done")), nil)
			wantAfterCheck(t, in, "after a move", "a=next done=next")
			mustRemove(t, dir, "a")
			wantAfterCheck(t, in, "it arrives again only once", "done=next")
			want(t, "the links", len(relayEntries(t, dir, replacedDir)), 0)
		}, open)
	})
}

func TestReplacementIsWatchedAcrossARestart(t *testing.T) {
	t.Parallel()
	withReplacement(t, func(t *testing.T, in *Inbox, dir string) {
		mustClose(t, in)
		mustRemove(t, dir, "north/a")
		mustInbox(t, dir, bySender)
		synctest.Wait()
		want(t, "the files", files(t, filepath.Join(dir, "north")), "a=new")
	}, bySender)
}

func TestOtherRemovalsRepeatNothing(t *testing.T) {
	t.Parallel()
	for what, before := range map[string]func(t *testing.T, in *Inbox, dir string){
		"a late removal": func(t *testing.T, in *Inbox, _ string) {
			time.Sleep(replacementTime + time.Second)
			wantAfterCheck(t, in, "before the removal", "a=new")
		},
		"a later version under a free name": func(t *testing.T, in *Inbox, dir string) {
			mustRemove(t, dir, "a")
			north.mustSend(t, in, 3, "next")
		},
		"a version that the consumer has changed": func(t *testing.T, _ *Inbox, dir string) { mustEdit(t, filepath.Join(dir, "a")) },
	} {
		withReplacement(t, func(t *testing.T, in *Inbox, dir string) {
			before(t, in, dir)
			mustRemove(t, dir, "a")
			wantAfterCheck(t, in, what, "")
			want(t, what+": the links", len(relayEntries(t, dir, replacedDir)), 0)
		})
	}
}

func TestVersionThatHasSetAFileAsideArrivesAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		mustWrite(t, filepath.Join(dir, "a"), "old")
		in := mustInbox(t, dir)
		north.mustSend(t, in, 1, "new")
		mustRemove(t, dir, "a")
		wantAfterCheck(t, in, "the files", "a=new a~2=old")
	})
}

func TestFileThatIsSetAsideIsNotRepeated(t *testing.T) {
	t.Parallel()
	fd := disktest.New(t)
	withReplacement(t, func(t *testing.T, in *Inbox, _ string) {
		s, err := in.Begin(south.arrival(1, ""))
		wantErr(t, "begin", err, nil)
		var renames int
		fd.FailWhen(func(op disktest.Op) error {
			if op.Kind == "rename" {
				renames++
			}
			if op.Kind == "rename" && renames == 3 { // after the attempt, and the rename of the other file
				return syscall.ENOSPC
			}
			return nil
		})
		_, err = s.Publish()
		wantErr(t, "publish", err, spool.ErrFull)
		wantAfterCheck(t, in, "the files", "a~2=new")
	}, asTree, func(c *Config) { c.OpenDir = fd.Open })
}
