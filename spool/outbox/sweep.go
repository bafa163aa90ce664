package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A sweep rests after so many names, so that an archive with a million files holds up no delivery.
const (
	sweepNames = 256
	sweepRest  = 20 * time.Millisecond
)

// errNoTimes is why nothing is removed on FAT and some of FUSE: what came a moment ago may look old there.
var errNoTimes = errors.New("its file system does not note when a file was renamed, so it can't be known how long one has been there: " +
	"leave out `keep` and reload, or have the archive on another one")

// errInUse is why an archive is not swept that became an outbox or inbox, maybe of another node, by a rename or mount.
var errInUse = errors.New("it has a " + relayName + ", so it is an outbox or inbox: archive to a directory of its own")

// SweepArchive removes the regular files that came into the archive before a time, and returns how many; with
// Subdirectories also from directories in it, which stay. What
// is hidden stays, and so does what can't be told the time of. One that can't be removed keeps no other; the first
// error is returned. It takes minutes where there are very many, and ends early with ctx or, with spool.ErrClosed,
// by Close. One call at a time for a directory, whoever shares it: a file may come under the name of one
// that another call has removed.
func (o *Outbox) SweepArchive(ctx context.Context, before time.Time) (removed int, err error) {
	top, err := o.holdArchive()
	if err != nil {
		return 0, err
	}
	d := disk.NewTree(top)
	s := sweep{dir: d, before: before}
	var failed error
	looked := 0
	err = o.eachArchived(d, func(e disk.Entry) error {
		if looked++; looked%sweepNames == 0 {
			if err := o.restSweep(ctx); err != nil {
				return err
			}
		}
		gone, err := s.removeOld(e)
		if gone {
			removed++
		}
		if errors.Is(err, errNoTimes) {
			return err
		}
		if failed == nil {
			failed = err
		}
		return nil
	})
	return removed, errors.Join(err, failed, d.Close())
}

// eachArchived visits what lies in the archive, and with Subdirectories what is below, but for directories that became
// outboxes or inboxes.
func (o *Outbox) eachArchived(d *disk.Tree, visit func(disk.Entry) error) error {
	if !o.cfg.Subdirectories {
		return disk.Each(d, visit)
	}
	var spools []string
	w, err := d.Walk(func(dir string) {
		if _, err := d.Stat(dir + "/" + relayName); !errors.Is(err, fs.ErrNotExist) {
			spools = append(spools, dir+"/")
		}
	})
	if err != nil {
		return err
	}
	err = disk.EachOf(w, func(e disk.Entry) error {
		if slices.ContainsFunc(spools, func(spool string) bool { return strings.HasPrefix(e.Name, spool) }) {
			return nil
		}
		return visit(e)
	})
	if len(spools) > 0 {
		err = errors.Join(err, fmt.Errorf("%s in it is not emptied: %w", spools[0], errInUse))
	}
	return err
}

// holdArchive opens the directory that files are moved to now once more.
func (o *Outbox) holdArchive() (disk.Dir, error) {
	if err := o.enter(); err != nil {
		return nil, err
	}
	defer o.leave()
	if err := o.archive.hold(o.shared.Dir); err != nil {
		return nil, err
	}
	defer o.archive.using.RUnlock()
	if _, err := o.archive.dir.Stat(relayName); !errors.Is(err, fs.ErrNotExist) {
		return nil, cmp.Or(err, errInUse)
	}
	return o.archive.dir.Sub(".", false)
}

func (o *Outbox) restSweep(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(sweepRest):
	}
	if err := o.enter(); err != nil {
		return err
	}
	o.leave()
	return nil
}

// sweep removes files by their ctime. A rename sets that, and nobody can set it back: a file that a backup has brought
// back counts from then on, whatever its other times say.
type sweep struct {
	dir    *disk.Tree
	before time.Time
	proved bool // that a rename sets the ctime on this file system
}

func (s *sweep) removeOld(e disk.Entry) (gone bool, err error) {
	if e.Type != 0 || strings.HasPrefix(e.Name, ".") {
		return false, nil
	}
	st, err := s.dir.Stat(e.Name)
	switch {
	case err != nil || !st.Mode.IsRegular() || st.CTime.IsZero() || !st.CTime.Before(s.before):
	case s.proved:
		err = s.dir.Remove(e.Name)
		gone = err == nil
	default:
		gone, err = s.removeFirst(e.Name, st)
	}
	if errors.Is(err, fs.ErrNotExist) { // somebody was faster
		err = nil
	}
	return gone, err
}

// removeFirst renames a file before it removes it, and puts it back where that did not set its ctime. It makes no file
// for that: the disk may be full.
func (s *sweep) removeFirst(name string, was disk.Stat) (gone bool, err error) {
	hidden := fmt.Sprintf("%s-%d", disk.ProbeName, was.Ino) // a kill in this moment leaves it there
	if err = s.dir.RenameNew(name, s.dir.Dir, hidden); lacksRenameNew(err) {
		err = s.dir.Rename(name, s.dir.Dir, hidden) // no other file has this inode number
	}
	if err != nil {
		return false, err
	}
	st, err := s.dir.Stat(hidden)
	isSame := err == nil && st.Ino == was.Ino
	if isSame && st.CTime.After(was.CTime) {
		s.proved = true
		err = s.dir.Remove(hidden)
		return err == nil, err
	}
	if isSame { // and not one that somebody has put there meanwhile
		err = errNoTimes
	}
	return false, errors.Join(err, putNew(s.dir, s.dir.Dir, hidden, name))
}
