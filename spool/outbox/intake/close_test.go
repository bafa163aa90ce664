package intake

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// listingCounter is a directory that counts its open listings.
type listingCounter struct {
	disk.Dir
	open int
}

func (d *listingCounter) List() (disk.Lister, error) {
	l, err := d.Dir.List()
	if err != nil {
		return nil, err
	}
	d.open++
	return countedListing{l, d}, nil
}

type countedListing struct {
	disk.Lister
	dir *listingCounter
}

func (l countedListing) Close() error {
	l.dir.open--
	return l.Lister.Close()
}

func TestCloseEndsARunningPass(t *testing.T) {
	path := disktest.MemDir(t)
	for _, name := range []string{"a", "b", "c"} {
		write(t, path, name)
	}
	opened, err := disk.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	dir := &listingCounter{Dir: opened}
	f := New(Config{Ready: Rename}.Defaults(), dir, slog.New(slog.DiscardHandler))
	f.Rescan()
	_, _, err = f.Find(t.Context(), 1, admitAll)
	during := dir.open
	if err := errors.Join(err, f.Close(), dir.Close()); err != nil {
		t.Fatal(err)
	}
	if during == 0 || dir.open != 0 {
		t.Errorf("%d listings were open during the pass, and %d after Close", during, dir.open)
	}
}
