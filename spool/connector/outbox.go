package connector

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Outbox is an outbox together with a hidden directory in it, in which a connector stages files.
//
// A connector publishes a file exactly once in three steps. It makes the staged file durable, then durably
// records that the file is due, and then calls Publish. After a crash, a due file that is still staged has not
// been published, and a missing file has been. The outbox itself proves nothing, because the node may
// claim a file at once.
type Outbox struct {
	Root   *disk.Tree // the outbox
	Parent disk.Dir   // the hidden directory in Root
	Stage  disk.Dir   // this connector's directory in Parent
}

// OpenOutbox opens the outbox at path and its directory parent/stage, which it creates durably if necessary.
func OpenOutbox(open func(string) (disk.Dir, error), path, parent, stage string) (*Outbox, error) {
	dir, err := open(path)
	if err != nil {
		return nil, err
	}
	o := &Outbox{Root: disk.NewTree(dir)}
	o.Root.Writer = parent + "-" + stage
	o.Parent, err = DurableSub(dir, parent)
	if err != nil {
		return nil, errors.Join(err, o.Close())
	}
	o.Stage, err = DurableSub(o.Parent, stage)
	if err != nil {
		return nil, errors.Join(err, o.Close())
	}
	return o, nil
}

// SyncDirs syncs the three directories. Recovery begins with it, because the changes of a killed process may
// not be durable yet.
func (o *Outbox) SyncDirs() error { return errors.Join(o.Root.Sync(), o.Parent.Sync(), o.Stage.Sync()) }

// Publish moves a staged file into the outbox; see MoveFree. The move is durable after Root.Sync.
func (o *Outbox) Publish(staged, name string, before func(as string) error) (as string, err error) {
	return MoveFree(o.Stage, staged, o.Root, name, before)
}

// maxClockTick is the coarsest resolution of file times. It also ends the wait for a clock that was
// set back.
const maxClockTick = 2 * time.Second

// AwaitClockTick waits until the file system's clock has passed the time "after". It reads that clock
// by setting the modification time of f to mtime.
//
// An ordered outbox sorts the files that arrived while its node was stopped by their change times, and then by
// their names. The change time of Stage is a suitable value for "after", because no file was published later.
func AwaitClockTick(f disk.File, mtime, after time.Time) error {
	for began := time.Now(); time.Since(began) < maxClockTick; time.Sleep(time.Millisecond) {
		if err := f.SetTimes(mtime); err != nil {
			return err
		}
		if st, err := f.Stat(); err != nil || st.CTime.IsZero() || st.CTime.After(after) {
			return err
		}
	}
	return nil
}

// Close closes the directories.
func (o *Outbox) Close() error {
	var errs []error
	for _, d := range []disk.Dir{o.Stage, o.Parent, o.Root} {
		if d != nil {
			errs = append(errs, d.Close())
		}
	}
	return errors.Join(errs...)
}

// DurableSub opens a subdirectory, and durably creates it if it is missing.
func DurableSub(d disk.Dir, name string) (disk.Dir, error) {
	sub, err := d.Sub(name, false)
	if !errors.Is(err, fs.ErrNotExist) {
		return sub, err
	}
	if sub, err = d.Sub(name, true); err != nil {
		return nil, err
	}
	if err := d.Sync(); err != nil {
		return nil, errors.Join(err, sub.Close(), d.RemoveSub(name)) // the next call creates and syncs it again
	}
	return sub, nil
}

// MoveFree moves the file source to the path name without replacing anything, and returns the path that it
// tried last. If the path is taken, it adds a number to the file name. If one of the path's directories exists
// as something else, it adds the number to the first directory instead. If the numbered path would be too
// long, it uses the file name without directories.
//
// If before is not nil, MoveFree calls it before each attempt with a path that was free a moment ago.
func MoveFree(from disk.Dir, source string, to *disk.Tree, name string, before func(as string) error) (as string, err error) {
	as = name
	for n := 2; ; n++ {
		switch err := moveIfFree(from, source, to, as, before); {
		case errors.Is(err, spool.ErrUnsafe):
			dir, rest, _ := strings.Cut(name, "/")
			as = spool.SuffixedName(dir, strconv.Itoa(n)) + "/" + rest
		case errors.Is(err, fs.ErrExist):
			as = spool.SuffixedName(name, strconv.Itoa(n))
		default:
			return as, err
		}
		if len(as) > spool.MaxPathBytes {
			name = path.Base(name)
			as = name
		}
	}
}

func moveIfFree(from disk.Dir, source string, to *disk.Tree, as string, before func(string) error) error {
	if before != nil {
		if _, err := to.Stat(as); err == nil {
			return fs.ErrExist
		}
		if err := before(as); err != nil {
			return err
		}
	}
	return to.Put(from, source, as, false)
}

// IsSystemEntry reports whether an outbox leaves a path out unless its setting final_names matches the path.
func IsSystemEntry(name string, isDir bool) bool { return intake.Selection{}.Excludes(name, isDir) }

// CheckWritable returns an error with a remedy unless a directory exists and this process can create files in it.
func CheckWritable(dir string) error {
	if _, err := os.Stat(dir + "/."); err != nil {
		return unwritableError(dir, err)
	}
	if err := perm.CheckWritable(dir); err != nil {
		return unwritableError(dir, err)
	}
	return nil
}

func unwritableError(dir string, cause error) error {
	if errors.Is(cause, fs.ErrPermission) {
		return DeniedError(dir)
	}
	return message.Errorf("cannot write to %s: %w", dir, cause)
}

// DeniedError returns the error and the remedy for a directory to which this process may not write.
func DeniedError(dir string) error {
	user := userdb.OwnName()
	return &spool.RemedyError{
		Err: fmt.Errorf("cannot write to %s: %w", dir, fs.ErrPermission),
		Remedy: message.First(message.Of(mount.AccessRemedy(dir, user)),
			message.Format("run %s%s", message.Grant(user, dir), mount.VolumeHint(dir, user))),
	}
}
