package fetch

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestOldKernelIsNamed(t *testing.T) {
	disktest.RemoveSystemCall(t, unix.SYS_RENAMEAT2)
	s, err := openStore(Config{Out: t.TempDir(), OpenDir: disk.Open})
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(s.checkFileSystem(), s.close())
	if _, ok := errors.AsType[*spool.RemedyError](err); !ok || !strings.Contains(err.Error(), "use Linux 3.15 or later") {
		t.Errorf("got %v, want a remedy that names the kernel", err)
	}
}

func TestFetchWorksWithoutRenameFlags(t *testing.T) {
	disktest.RerunWithoutRenameFlags(t, "TestSuccessiveMessagesUnderOneName", "TestDoubtfulDownloadIsADeadLetter", "TestFileThatWaitsForItsNameIsReported")
}
