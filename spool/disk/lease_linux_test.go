package disk

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

// openAs opens a directory as if it were on a file system of the given kind.
func openAs(t *testing.T, path string, kind Kind) *osDir {
	t.Helper()
	opened, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() })
	d := opened.(*osDir)
	d.on.Store(&FileSystem{Kind: kind})
	return d
}

func TestLeasesAreTrustedOnlyWhereTheyAreMeaningful(t *testing.T) {
	dir := t.TempDir()
	writer, err := os.Create(filepath.Join(dir, "open")) // NFS 4 without a delegation refuses the lease like this
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "closed"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Close() }()
	for _, c := range []struct {
		kind          Kind
		name          string
		busy, unknown bool
	}{
		{Local, "open", true, false}, {Local, "closed", false, false}, {FAT, "closed", false, false},
		{FUSE, "open", true, false}, {FUSE, "closed", false, true},
		{NFS, "open", false, true}, {NFS, "closed", false, true}, {SMB, "open", false, true},
	} {
		f, err := openAs(t, dir, c.kind).Open(c.name)
		if err != nil {
			t.Fatal(err)
		}
		if busy, err := f.Writer(); busy != c.busy || errors.Is(err, ErrNoLease) != c.unknown {
			t.Errorf("%+v: %v, %v", c, busy, err)
		}
		_ = f.Close()
	}
}

func TestBusyMeansInUseOnlyOnSMB(t *testing.T) {
	for kind, want := range map[Kind]error{SMB: spool.ErrInUse, Local: syscall.EBUSY, NFS: syscall.EBUSY} {
		d := openAs(t, t.TempDir(), kind)
		for _, err := range []error{d.fail("open", "a", syscall.EBUSY), d.linkError("rename", "a", d, "b", syscall.EBUSY)} {
			if !errors.Is(err, want) {
				t.Errorf("kind %d: got %v, want %v", kind, err, want)
			}
		}
	}
}
