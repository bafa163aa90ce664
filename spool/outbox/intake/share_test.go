package intake

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// shareRig runs a Finder with the default times on a simulated share.
type shareRig struct {
	*Finder
	t     *testing.T
	share *disktest.Share
	path  string
}

// onShare runs a test in simulated time, for a plain and an ordered directory.
func onShare(t *testing.T, newShare func(func(string) (disk.Dir, error)) *disktest.Share, test func(r *shareRig)) {
	for _, ordered := range []bool{false, true} {
		t.Run(fmt.Sprint("ordered=", ordered), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &shareRig{t: t, share: newShare(disk.Open), path: disktest.MemDir(t)}
				d, err := r.share.Open(r.path)
				r.must(err)
				r.Finder = New(Config{Ordered: ordered}.Defaults(), d, slog.New(slog.DiscardHandler))
				defer func() { r.must(errors.Join(r.Close(), d.Close())) }()
				test(r)
			})
		})
	}
}

func (r *shareRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// writeAt writes one byte, and gives the file a time in the past.
func (r *shareRig) writeAt(name string, offset int64, year int) {
	f, err := os.OpenFile(filepath.Join(r.path, name), os.O_CREATE|os.O_WRONLY, 0o600)
	r.must(err)
	_, err = f.WriteAt([]byte("x"), offset)
	at := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
	r.must(errors.Join(err, f.Close(), os.Chtimes(f.Name(), at, at)))
}

func (r *shareRig) hold(name string, use disktest.Use) (release func()) {
	return r.share.Hold(r.t, filepath.Join(r.path, name), use)
}

// wantTaken scans once a second for some time, and removes the files that are ready.
func (r *shareRig) wantTaken(within time.Duration, want ...string) {
	r.t.Helper()
	var got []string
	for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(time.Second) {
		r.Rescan()
		ready, _, err := r.Find(r.t.Context(), 256, admitAll)
		r.must(err)
		for _, file := range ready {
			r.must(os.Remove(filepath.Join(r.path, file.Name)))
			r.Claimed(file)
			got = append(got, file.Name)
		}
	}
	slices.Sort(got)
	if s := r.Stats(); !slices.Equal(got, want) || len(s.Rejected) > 0 {
		r.t.Fatalf("took %q within %v, want %q; %+v", got, within, want, s)
	}
}

func TestOldTimeDoesNotShortenTheWaitOnAShare(t *testing.T) {
	test := func(r *shareRig) {
		began := time.Now()
		r.writeAt("recent", 0, 1999)
		r.writeAt("old", 0, 1980)
		r.writeAt("upload.part", 0, 1980)
		r.wantTaken(59 * time.Second)
		if oldest := r.Stats().Oldest; oldest.Before(began) {
			r.t.Errorf("the files have waited since %v", oldest)
		}
		r.wantTaken(10*time.Second, "old", "recent")
	}
	onShare(t, disktest.NewSMB, test)
	onShare(t, disktest.NewNFS, test)
}

func TestFileOnSMBRestsUnopened(t *testing.T) {
	onShare(t, disktest.NewSMB, func(r *shareRig) {
		r.writeAt("a", 0, 1980)
		r.wantTaken(59 * time.Second)
		if n := r.share.Opens(); n > 0 {
			r.t.Errorf("opened the file %d times", n)
		}
	})
}

func TestGrowingFileWithAFrozenTimeWaitsAgain(t *testing.T) {
	onShare(t, disktest.NewSMB, func(r *shareRig) {
		r.writeAt("a", 0, 1980)
		r.writeAt("b", 0, 1981)
		r.wantTaken(50 * time.Second)
		r.writeAt("b", 1, 1981)
		r.wantTaken(50*time.Second, "a")
		r.wantTaken(time.Minute, "b")
	})
}

func TestRefusedLeaseHoldsAFileOnceTheShareHasGrantedOne(t *testing.T) {
	onShare(t, disktest.NewSMB, func(r *shareRig) {
		r.writeAt(".own", 0, 1980)
		r.ProbeLeases(".own")
		r.writeAt("a", 100, 1980)
		release := r.hold("a", disktest.Writes)
		r.wantTaken(10 * time.Minute)
		if s := r.Stats(); s.Waiting[InUse].N != 1 {
			r.t.Errorf("got %+v", s)
		}
		release()
		r.wantTaken(59 * time.Second)
		r.wantTaken(15*time.Second, "a")
	})
}

func TestWithoutLeasesTheContentMustStopChanging(t *testing.T) {
	for _, start := range []int64{0, contentStep} {
		onShare(t, disktest.NewSMB, func(r *shareRig) {
			r.share.RefusesLeases = true
			r.writeAt("a", start+100, 1980)
			for offset := range int64(5) {
				r.writeAt("a", start+offset, 1980)
				r.wantTaken(50 * time.Second)
			}
			r.wantTaken(2*time.Minute, "a")
			if s := r.Stats(); !strings.Contains(strings.Join(s.Fallbacks, ""), "read twice") {
				r.t.Errorf("got %+v", s)
			}
		})
	}
}

func TestFileThatAPCSharesWithNobodyIsInUse(t *testing.T) {
	onShare(t, disktest.NewSMB, func(r *shareRig) {
		r.writeAt("a", 0, 1980)
		release := r.hold("a", disktest.DeniesReading)
		r.wantTaken(5 * time.Minute)
		release()
		r.wantTaken(75*time.Second, "a")
	})
}

// aboveShare is a local directory whose subdirectories are mounts of a share.
type aboveShare struct {
	disk.Dir
	share *disktest.Share
}

func (d aboveShare) Sub(name string, _ bool) (disk.Dir, error) {
	return d.share.Open(filepath.Join(d.Path(), name))
}

func TestShareBelowALocalDirectoryHasItsOwnRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &shareRig{t: t, share: disktest.NewSMB(disk.Open), path: disktest.MemDir(t)}
		d, err := disk.Open(r.path)
		r.must(errors.Join(err, os.Mkdir(filepath.Join(r.path, "nas"), 0o700)))
		r.Finder = New(Config{Selection: Selection{Subdirectories: true}}.Defaults(), aboveShare{d, r.share}, slog.New(slog.DiscardHandler))
		defer func() { r.must(errors.Join(r.Close(), d.Close())) }()
		r.writeAt("nas/a", 0, 1980)
		r.wantTaken(59 * time.Second)
		r.wantTaken(5*time.Second, "nas/a")
	})
}

func TestFilesWithoutLeasesShareTheirWaits(t *testing.T) {
	onShare(t, disktest.NewSMB, func(r *shareRig) {
		r.share.RefusesLeases = true
		for i, name := range []string{"a", "b", "c", "d"} {
			r.writeAt(name, 100, 1980+i)
		}
		r.wantTaken(90 * time.Second)
		r.writeAt("d", 0, 1983)
		r.wantTaken(45*time.Second, "a", "b", "c")
		r.wantTaken(time.Minute, "d")
	})
}
