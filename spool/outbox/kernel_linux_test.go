package outbox

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestOldKernelIsNamed(t *testing.T) {
	disktest.RemoveSystemCall(t, unix.SYS_RENAMEAT2)
	_, err := newOutboxDir(t).open()
	if _, ok := errors.AsType[*spool.RemedyError](err); !ok || !strings.Contains(err.Error(), "use Linux 3.15 or later") {
		t.Errorf("got %v, want a remedy that names the kernel", err)
	}
}

func TestOutboxWorksWithoutRenameFlags(t *testing.T) {
	disktest.RerunWithoutRenameFlags(t, "TestFileWithWriterIsPutBackInItsSubdirectory", "TestTheFirstFileKeepsItsNameInTheArchive", "TestUnpackRestoresNames", "TestSweepRemovesOldArchivedFiles")
}
