package copydir

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// useNTFS puts both directories under the rules of Windows.
func (r *rig) useNTFS() *disktest.NTFS {
	ntfs := disktest.NewNTFS(disk.Open)
	r.openSource, r.openOutbox = ntfs.Open, ntfs.Open
	return ntfs
}

func TestFileInUseWaitsLikeAFileWithAWriter(t *testing.T) {
	for name, use := range map[string]disktest.Use{"unshared": disktest.DeniesReading, "locked": disktest.LocksBytes, "written": disktest.Writes} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				ntfs := r.useNTFS()
				r.write("a=1")
				r.startWithBuffer(1)
				r.write("backlog=1")
				r.scan()
				r.write("new=1", "free=1")
				releases := []func(){ntfs.Hold(r.t, r.path("backlog"), use), ntfs.Hold(r.t, r.path("new"), use)}
				r.scan()
				r.want(first, "a=1", "free=1")
				time.Sleep(RestlessTime)
				r.scan()
				r.wantStatus("two restless files, and no error", func(s Status) bool {
					return s.Restless.N == 2 && s.Err == nil && len(s.Rejected) == 0
				})
				for _, release := range releases {
					release()
				}
				r.settle() // a close causes no event
				r.want(first, "backlog=1", "new=1")
				r.wantStatus("no report", func(s Status) bool { return s.Restless.N+s.Unsent == 0 })
			})
		})
	}
}

// windowsVolume is a directory on Windows that has the given kind, and counts how often its files are opened.
type windowsVolume struct {
	disk.Dir
	kind  disk.Kind
	opens *atomic.Int64
}

func (d windowsVolume) Unwrap() disk.Dir { return d.Dir }
func (d windowsVolume) FileSystem() (disk.FileSystem, error) {
	return disk.FileSystem{Kind: d.kind}, nil
}

func (d windowsVolume) Open(name string) (disk.File, error) {
	d.opens.Add(1)
	return d.Dir.Open(name)
}

func TestWriterOnWindowsIsAwaitedAndRarelyDisturbed(t *testing.T) {
	for name, kind := range map[string]disk.Kind{"local": disk.Local, "share": disk.SMB} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				var opens atomic.Int64
				ntfs := r.useNTFS()
				r.openSource = func(path string) (disk.Dir, error) {
					d, err := ntfs.Open(path)
					return windowsVolume{d, kind, &opens}, err
				}
				r.adjust = func(c *Config) { c.Intake.Settle = time.Minute }
				r.write("run=half")
				release := ntfs.Hold(r.t, r.path("run"), disktest.Writes)
				began := time.Now()
				for r.start(); time.Since(began) < 10*time.Minute; r.scan() {
					if opens.Load() > int64(time.Since(began)/time.Minute) {
						r.t.Fatalf("the file was opened %d times in %v", opens.Load(), time.Since(began))
					}
				}
				r.want(first)
				r.write("run=whole")
				release()
				time.Sleep(3 * time.Minute)
				r.settle()
				r.want(first, "run=whole")
			})
		})
	}
}

// scanCopies lets a program hold each staged file for some time.
func (r *rig) scanCopies(ntfs *disktest.NTFS, duration time.Duration) {
	var scanned sync.Map
	r.adjust = func(c *Config) {
		c.Enqueue = func(from disk.Dir, files []outbox.Staged) error {
			for _, f := range files {
				if _, isScanned := scanned.LoadOrStore(f.Entry, true); !isScanned {
					time.AfterFunc(duration, ntfs.Hold(r.t, filepath.Join(from.Path(), f.Entry), disktest.DeniesDeletion))
				}
			}
			return r.box.Enqueue(from, files)
		}
	}
}

func TestSlowScannerOnlyDelaysACopy(t *testing.T) {
	run(t, func(r *rig) {
		r.scanCopies(r.useNTFS(), 10*time.Second)
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
	})
}

func TestCopyThatStaysInUseIsReported(t *testing.T) {
	run(t, func(r *rig) {
		r.scanCopies(r.useNTFS(), 3*maxScanWait)
		r.write("a=1")
		r.start()
		synctest.Sleep(maxScanWait)
		r.wantStatus("a file in use", func(s Status) bool { return errors.Is(s.Err, spool.ErrInUse) })
		r.stop()
		time.Sleep(3 * maxScanWait)
		r.adjust = func(*Config) {}
		r.start()
		r.want(first, "a=1")
	})
}

func TestLogIsReplacedUnderTheRulesOfWindows(t *testing.T) {
	run(t, func(r *rig) {
		r.useNTFS()
		r.write("a=1")
		r.start()
		r.must(r.call(r.t.Context(), func() error { return r.ledger.Compact(r.t.Context()) }))
		r.write("sub/b=2")
		r.start()
		r.want(first, "a=1", "sub/b=2")
	})
}
