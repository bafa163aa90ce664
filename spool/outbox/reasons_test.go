package outbox

import (
	"regexp"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestIgnoredEntriesAreNotTakenAndDoNotWait(t *testing.T) {
	for _, tree := range []bool{false, true} {
		d := newOutboxDir(t)
		o := d.mustOpen(mode(intake.Rename), watched, func(c *Config) {
			c.Subdirectories, c.Ignore = tree, regexp.MustCompile(`^@eaDir/|^cache$|\.bak$`)
		})
		mustPickNothing(t, o)
		for _, dir := range []string{"lost+found", "@eaDir", "cache"} {
			d.mkdir(dir)
			d.write(dir+"/a", "1")
		}
		d.write("bad\u202ename.bak", "1")
		if !onWindows { // Windows allows no control character in a name
			d.write("bad\nname.bak", "1")
		}
		d.write("old.bak", "1")
		for range 2 { // by events, then by a pass
			mustPickNothing(t, o)
			if s := o.Stats(); len(s.Rejected)+len(s.Waiting)+s.Unclaimed > 0 {
				t.Errorf("subdirectories %v: %+v", tree, s)
			}
			o.Rescan()
		}
		d.write("@eaDir.txt", "1")
		want(t, "taken", itemNames(mustPick(t, o, 1)), []string{"@eaDir.txt"})
	}
}

func TestScheduledOutboxCountsFilesAndTakesThemOnlyOnSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newOutboxDir(t)
		d.write("a", "1")
		o := d.mustOpen(mode(intake.Rename), func(c *Config) { c.Scheduled = true })
		mustStay(t, o, "a", intake.Scheduled)
		o.Rescan() // as after a reload
		mustPickNothing(t, o)
		want(t, "waiting", o.Stats().Unclaimed, 1)
		o.ScanOnSchedule()
		mustFinish(t, o, mustPick(t, o, 1)...)
		d.write("b", "1")
		mustStay(t, o, "b", intake.Scheduled) // counted without a Rescan
		_ = o.Close()
	})
}

func TestScheduledScanRestartsAPassThatOnlyCounts(t *testing.T) {
	d := newOutboxDir(t)
	for _, name := range []string{"a", "b", "c"} {
		d.write(name, "1")
	}
	o := d.mustOpen(func(c *Config) {
		c.Scheduled, c.Bounds = true, intake.DefaultBounds
		c.Bounds.Checks = 1
	})
	if more, err := o.Pick(t.Context(), 8, admitAll); !more || err != nil {
		t.Fatalf("more %v, %v", more, err)
	}
	o.ScanOnSchedule()
	mustPick(t, o, 3)
}

// renameHookDir calls a function before each rename out of the directory.
type renameHookDir struct {
	disk.Dir
	before func(name string) error
}

func (d renameHookDir) Unwrap() disk.Dir { return d.Dir }

func (d renameHookDir) Rename(name string, to disk.Dir, newName string) error {
	if err := d.before(name); err != nil {
		return err
	}
	return d.Dir.Rename(name, to, newName)
}

func TestFileWhoseClaimsKeepFailingStaysStuck(t *testing.T) {
	for reason, fail := range map[intake.Reason]func(outboxDir, int) error{
		intake.Reclaimed:                func(d outboxDir, n int) error { d.write("a", string(make([]byte, n))); return nil },
		intake.Unclaimable(syscall.EIO): func(outboxDir, int) error { return syscall.EIO },
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newOutboxDir(t)
			d.write("a", "")
			var o *Outbox
			var claims atomic.Int32
			mustBeStuck := func() {
				if s := o.Stats(); claims.Load() > 3 && s.Rejected[reason].N+s.Waiting[reason].N != 1 {
					t.Errorf("after %d claims: want %q, got %+v", claims.Load(), reason.Text, s)
				}
			}
			const failures = 8
			o = d.mustOpen(func(c *Config) {
				c.SettleUnseen = time.Second
				c.OpenDir = func(path string) (disk.Dir, error) {
					root, err := disk.Open(path)
					return renameHookDir{root, func(name string) error {
						if name != "a" || claims.Add(1) > failures {
							return nil
						}
						mustBeStuck()
						return fail(d, int(claims.Load()))
					}}, err
				}
			})
			for claims.Load() < failures {
				<-o.Wake()
				o.Rescan()
				<-o.Wake()
				mustPickNothing(t, o)
				mustBeStuck()
			}
			mustPickWith(t, o, 2, func(intake.File) intake.File { return routeTo(testQueue, "c@y") })
			if s := o.Stats(); len(s.Rejected)+len(s.Waiting) > 0 {
				t.Errorf("after a claim that succeeded: %+v", s)
			}
			_ = o.Close()
		})
	}
}
