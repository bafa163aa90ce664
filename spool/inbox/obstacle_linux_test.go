package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// outcomeOfErrno has the errors that concern one path or the free space. Every other error is spool.ErrIO.
var outcomeOfErrno = map[syscall.Errno]struct {
	err    error
	remedy string
}{
	syscall.EACCES:       {spool.ErrUnwritable, "write access"},
	syscall.EPERM:        {spool.ErrUnwritable, "immutable"},
	syscall.EBUSY:        {spool.ErrUnwritable, "a mount"},
	syscall.ETXTBSY:      {spool.ErrUnwritable, "protects it"},
	syscall.EXDEV:        {spool.ErrUnwritable, "give it an inbox of its own"},
	syscall.ESTALE:       {spool.ErrUnwritable, "give it an inbox of its own"},
	syscall.ENOTCONN:     {spool.ErrUnwritable, "give it an inbox of its own"},
	syscall.EHOSTDOWN:    {spool.ErrUnwritable, "give it an inbox of its own"},
	syscall.EMLINK:       {spool.ErrUnwritable, "subdirectories"},
	syscall.EUCLEAN:      {spool.ErrUnwritable, "check the file system"},
	syscall.EBADMSG:      {spool.ErrUnwritable, "check the file system"},
	syscall.ENOKEY:       {spool.ErrUnwritable, "encrypted"},
	syscall.EINVAL:       {spool.ErrName, "rename the file"},
	syscall.EILSEQ:       {spool.ErrName, "rename the file"},
	syscall.ENAMETOOLONG: {spool.ErrName, "rename the file"},
	syscall.EEXIST:       {spool.ErrNameTaken, ""},
	syscall.ENOTEMPTY:    {spool.ErrNameTaken, ""},
	syscall.ENOSPC:       {spool.ErrFull, ""},
	syscall.EDQUOT:       {spool.ErrFull, ""},
}

// The test takes all errors of Linux, because a file system may return any of them.
func TestEveryErrnoOfRenameAndMkdir(t *testing.T) {
	const lastErrno = 133
	for kind, below := range map[string]string{"rename": "bad/%d", "mkdir": "bad/%d/file"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir, fd := disktest.MemDir(t), disktest.New(t)
			in := mustFaultInbox(t, dir, fd)
			mustPut(t, in, testID(1), "bad/first", "text")
			for errno := syscall.Errno(1); errno <= lastErrno; errno++ {
				seq := 10 * uint64(errno)
				good, bad := arrival(testID(seq), fmt.Sprintf("good/%d", seq), "first"), arrival(testID(seq+1), fmt.Sprintf(below, seq), "second")
				fd.FailWhen(func(op disktest.Op) error {
					if op.Kind == kind && (op.Name == bad.Key || op.Dir == filepath.Join(dir, "bad")) {
						return errno
					}
					return nil
				})
				expected := outcomeOfErrno[errno]
				err := publishBoth(t, in, good, bad)
				if !errors.Is(err, cmp.Or(expected.err, spool.ErrIO)) || !strings.Contains(err.Error(), expected.remedy) {
					t.Fatalf("%d (%v): got %v, want %v", uint(errno), errno, err, expected)
				}
				if errors.Is(err, spool.ErrUnwritable) {
					wantObstacle(t, in, err, "bad", errno)
				}
				fd.FailWhen(nil)
				if r := mustPut(t, in, bad.Key, bad.Name, "second"); r.Duplicate || r.PublishedAs != bad.Name {
					t.Fatalf("%v: after the repair, got %+v", errno, r)
				}
			}
		})
	}
}

// wantObstacle checks that both ends learn the entry and the cause, and that the sender does not learn the inbox's path.
func wantObstacle(t *testing.T, in *Inbox, err error, entry string, errno syscall.Errno) {
	t.Helper()
	e, ok := errors.AsType[*spool.UnwritableError](err)
	if !ok {
		t.Fatalf("got %v, want an obstacle", err)
	}
	if !strings.Contains(e.Detail, `"`+entry+`"`) || !strings.Contains(e.Detail, errno.Error()) || strings.Contains(e.Detail, in.cfg.Dir) {
		t.Errorf("the sender gets %q, want %s and %v", e.Detail, entry, errno)
	}
	path := filepath.Join(in.cfg.Dir, entry)
	if all := in.Obstacles(); len(all) != 1 || !strings.Contains(all[0].Reason, path+" ") || !strings.Contains(all[0].Reason, errno.Error()) {
		t.Errorf("the inbox reports %+v, want %s and %v", all, path, errno)
	}
}

func failRenames(fd *disktest.Disk, errno syscall.Errno) {
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "rename" && op.Name == testID(9) {
			return errno
		}
		return nil
	})
}

func TestFailureAtTheTopIsRetried(t *testing.T) {
	fd := disktest.New(t)
	in := mustFaultInbox(t, disktest.MemDir(t), fd)
	failRenames(fd, syscall.EACCES)
	_, err := put(in, arrival(testID(9), "file", "text"), "text")
	wantErr(t, "a new file at the top", err, spool.ErrIO)
	want(t, "obstacles", len(in.Obstacles()), 0)
}

func TestProtectedFileIsItsOwnObstacle(t *testing.T) {
	fd := disktest.New(t)
	in := mustFaultInbox(t, disktest.MemDir(t), fd, func(c *Config) { c.OnConflict = ConflictReplace })
	mustPut(t, in, testID(1), "file", "old")
	failRenames(fd, syscall.EPERM)
	_, err := put(in, arrival(testID(9), "file", "new"), "new")
	wantObstacle(t, in, err, "file", syscall.EPERM)
	mustPut(t, in, testID(2), "other", "text")
	in.checkDisk()
	want(t, "obstacles before the repair", len(in.Obstacles()), 1)
	fd.FailWhen(nil)
	mustPut(t, in, testID(10), "file", "new")
	want(t, "obstacles after the repair", len(in.Obstacles()), 0)
}

func TestObstacleIsReportedForADay(t *testing.T) {
	fd := disktest.New(t)
	var passed atomic.Int64
	in := mustFaultInbox(t, disktest.MemDir(t), fd, func(c *Config) {
		c.seams.now = func() time.Time { return time.Now().Add(time.Duration(passed.Load())) }
	})
	failRenames(fd, syscall.EMLINK)
	_, err := put(in, arrival(testID(9), "a/b", "text"), "text")
	wantObstacle(t, in, err, "a", syscall.EMLINK)
	passed.Store(int64(obstacleAge + time.Minute))
	in.checkDisk()
	want(t, "obstacles", len(in.Obstacles()), 0)
}

// bindMount acts as if each directory named photos were a bind mount, which has the device of its parent.
type bindMount struct {
	disk.Dir
	isMounted *atomic.Bool
}

func (d bindMount) Unwrap() disk.Dir { return d.Dir }

func (d bindMount) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return bindMount{sub, d.isMounted}, nil
}

func (d bindMount) crosses(to disk.Dir) bool {
	return d.isMounted.Load() && strings.Contains(to.Path(), "/photos") && !strings.Contains(d.Path(), "/photos")
}

func (d bindMount) Rename(name string, to disk.Dir, newName string) error {
	if d.crosses(to) {
		return syscall.EXDEV
	}
	return d.Dir.Rename(name, to, newName)
}

func (d bindMount) RenameNew(name string, to disk.Dir, newName string) error {
	if d.crosses(to) {
		return syscall.EXDEV
	}
	return d.Dir.RenameNew(name, to, newName)
}

func TestChildFileSystemIsNamedInEveryLayout(t *testing.T) {
	for name, c := range map[string]struct {
		adjust          func(*Config)
		from            string
		entry, obstacle string
	}{
		"suffix":           {func(*Config) {}, "", "a/photos", "a/photos"},
		"reject":           {func(c *Config) { c.OnConflict = ConflictReject }, "", "a/photos", "a/photos"},
		"tree":             {func(c *Config) { c.Tree, c.OnConflict = true, ConflictReplace }, "", "a/photos", "a/photos"},
		"by sender":        {func(c *Config) { c.BySender = true }, "shop", "shop/a/photos", "a/photos"},
		"the whole sender": {func(c *Config) { c.BySender = true }, "photos", "photos", spool.WholeInbox},
	} {
		t.Run(name, func(t *testing.T) {
			var isMounted atomic.Bool
			in := mustInbox(t, disktest.MemDir(t), c.adjust, func(c *Config) {
				c.Subdirectories = true
				c.OpenDir = func(path string) (disk.Dir, error) {
					d, err := disk.Open(path)
					return bindMount{d, &isMounted}, err
				}
			})
			isMounted.Store(true)
			a := arrival(testID(1), "a/photos/2026/1.jpg", "text")
			a.From = c.from
			_, err := put(in, a, "text")
			wantObstacle(t, in, err, c.entry, syscall.EXDEV)
			e, _ := errors.AsType[*spool.UnwritableError](err)
			want(t, "the obstacle for the sender", e.Obstacle, c.obstacle)

			_, err = in.Begin(a)
			wantErr(t, "the next upload, before its content", err, spool.ErrUnwritable)
			mustPut(t, in, testID(2), "a/order.csv", "text")
			in.checkDisk()
			want(t, "obstacles before the repair", len(in.Obstacles()), 1)
			wantErr(t, "the health of the inbox", errors.Join(in.Err(), in.UploadErr()), nil)

			isMounted.Store(false)
			_, err = put(in, a, "text")
			wantErr(t, "after the repair", err, nil)
			in.checkDisk()
			want(t, "obstacles after the repair", len(in.Obstacles()), 0)
		})
	}
}

func TestClosedDirectories(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root ignores permissions")
	}
	for _, policy := range []Conflict{ConflictSuffix, ConflictReject, ConflictReplace} {
		for _, mode := range []os.FileMode{0o555, 0o444, 0} {
			dir := disktest.MemDir(t)
			in := mustInbox(t, dir, func(c *Config) { c.Subdirectories, c.OnConflict = true, policy })
			chmod := func(name string, mode os.FileMode) {
				t.Helper()
				wantErr(t, "chmod", os.Chmod(filepath.Join(dir, name), mode), nil)
			}
			mustPut(t, in, testID(1), "a/b/c/first", "text")
			chmod("a/b/c", mode)
			chmod("a/b", mode)
			for i, name := range []string{"a/b/c/file", "a/b/file", "a/b/new/file", "a/b/c/file"} {
				_, err := put(in, arrival(testID(uint64(2+i)), name, "text"), "text")
				wantObstacle(t, in, err, "a/b", syscall.EACCES)
			}
			mustPut(t, in, testID(10), "a/file", "text")

			chmod("a/b", 0o755)
			in.checkDisk()
			_, err := put(in, arrival(testID(11), "a/b/c/file", "text"), "text")
			wantObstacle(t, in, err, "a/b/c", syscall.EACCES)

			chmod(".", 0o555)
			_, err = put(in, arrival(testID(12), "a/b/c/file", "text"), "text")
			wantErr(t, "the top is closed too", err, spool.ErrIO)
			chmod(".", 0o755)
			chmod("a/b/c", 0o755)
			in.checkDisk()
			want(t, "obstacles after the repair", len(in.Obstacles()), 0)
		}
	}
}
