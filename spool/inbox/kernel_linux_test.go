package inbox

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestOldKernelIsNamed(t *testing.T) {
	disktest.RemoveSystemCall(t, unix.SYS_RENAMEAT2)
	_, err := openTestInbox(t.TempDir())
	if _, ok := errors.AsType[*spool.RemedyError](err); !ok || !strings.Contains(err.Error(), "use Linux 3.15 or later") {
		t.Errorf("got %v, want a remedy that names the kernel", err)
	}
}

func TestInboxWorksWithoutRenameFlags(t *testing.T) {
	disktest.RerunWithoutRenameFlags(t, "TestConflictPolicies", "TestNameTakenWhileCommitting", "TestPreparedFileIsPublishedAtTheStart", "TestPathConflicts")
}

func TestStageInheritsWithoutRenameFlags(t *testing.T) {
	dir := disktest.MemDir(t)
	mustLeavePrepared(t, dir, disktest.New(t), testID(1), "a", "text")
	wantErr(t, "chmod", os.Chmod(dir, fs.ModeSetgid|0o770), nil)
	disktest.RejectRenameFlags(t)

	in := mustInbox(t, dir)
	want(t, "files", files(t, dir), "a=text")
	want(t, "warned of the staged file", strings.Contains(strings.Join(in.Warnings(), ""), errUploadsUnfinished.Error()), true)
	mustClose(t, in)

	in = mustInbox(t, dir)
	st, err := in.dirs.stage.Self()
	want(t, "stage/ has the setgid bit", err == nil && st.Mode&fs.ModeSetgid != 0, true)
	want(t, "warnings", len(in.Warnings()), 0)
}
