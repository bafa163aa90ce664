//go:build unix

package inbox

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func mustFoldingInbox(t *testing.T, policy Conflict) *Inbox {
	t.Helper()
	return mustInbox(t, disktest.MemDir(t), func(c *Config) {
		c.OnConflict = policy
		c.Subdirectories = true
		c.OpenDir = disktest.IgnoringCase(disk.Open)
	})
}

func TestTwinNameOverwritesNothingWhereCaseIsIgnored(t *testing.T) {
	in := mustFoldingInbox(t, ConflictReplace)
	mustPutVersion(t, in, 1, "Report.pdf", "1")
	mustPutVersion(t, in, 2, "Report.pdf", "2")
	_, err := put(in, versionArrival(3, "report.pdf", "3"), "3")
	wantErr(t, "the twin", err, spool.ErrName)
	wantErr(t, "twins in one group", publishBoth(t, in, versionArrival(4, "b", "first"), versionArrival(5, "B", "second")), spool.ErrName)
	mustPutVersion(t, in, 6, "11:05?", "6") // the other rules of FAT do not apply
	want(t, "files", files(t, in.cfg.Dir), "11:05?=6 Report.pdf=2 b=first")

	mustPutVersion(t, in, 7, "May/a", "7")
	_, err = put(in, versionArrival(8, "may/a", "8"), "8")
	wantErr(t, "a file in a twin directory", err, spool.ErrName)
}

func TestTwinNameIsAnOrdinaryConflictWhereNothingIsReplaced(t *testing.T) {
	in := mustFoldingInbox(t, ConflictSuffix)
	mustPut(t, in, testID(1), "a", "1")
	mustPut(t, in, testID(2), "A", "2")
	want(t, "files", files(t, in.cfg.Dir), "A~2=2 a=1")
}

func TestOtherDirectoryInUpperCaseDoesNotMeanThatCaseIsIgnored(t *testing.T) {
	dir := disktest.MemDir(t)
	wantErr(t, "mkdir", os.Mkdir(filepath.Join(dir, relayDir), 0o750), nil)
	isFolding := os.Mkdir(filepath.Join(dir, ".RELAY"), 0o750) != nil // as on macOS
	want(t, "ignores case", mustInbox(t, dir).dirs.root.IgnoresCase, isFolding)
}
