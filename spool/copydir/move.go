package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The node moves a whole outbox before it opens the new one. Draining the old outbox would need every inbox to be online,
// and moving only the log would repeat or lose the queued files.
//
// An outbox moves to another disk in these steps. It keeps its id, so an inbox recognizes a file that was in flight.
//
//	M1 copy .relay and .copy into <new>/.moving, sync
//	M2 rename .moving to .moved
//	M3 rename <old>/.copy to .left, which commits the move; move <old>/.relay into .left, and remove .left
//	M4 move .relay and then .copy out of .moved
//
// Before M3, a repeated move starts again, because the old outbox may have been used meanwhile.
const (
	queuesName = ".relay"
	movingName = ".moving"
	movedName  = ".moved"
	leftName   = ".left"
)

// MoveOutbox moves the record and the copies of a copied directory into the outbox at path, unless that has a record.
// former lists the places where they may be, and the first with a record is used. After an error or a crash, the call
// must be repeated before the outbox is opened. It fails with spool.ErrLocked while the former outbox is open.
func MoveOutbox(ctx context.Context, open func(string) (disk.Dir, error), path string, former []string) error {
	to, err := open(path)
	if err != nil {
		return err
	}
	defer func() { _ = to.Close() }() // all changes are synced
	if hasLog, err := has(to, LogPath); hasLog || err != nil {
		return err
	}
	return moveFirst(ctx, open, to, former)
}

// moveFirst moves the first of the former outboxes that has a record.
func moveFirst(ctx context.Context, open func(string) (disk.Dir, error), to disk.Dir, former []string) error {
	for _, old := range former {
		isFound, err := moveFromPath(ctx, open, old, to)
		if err != nil {
			return fmt.Errorf("move the staging area from %s: %w", old, err)
		}
		if isFound {
			break
		}
	}
	return finishMove(to)
}

// moveFromPath is moveFrom for a former outbox that may not exist.
func moveFromPath(ctx context.Context, open func(string) (disk.Dir, error), path string, to disk.Dir) (isFound bool, _ error) {
	from, err := open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	isFound, err = moveFrom(ctx, from, to)
	return isFound, errors.Join(err, from.Close())
}

// moveFrom performs the missing steps up to M3, if from has the record or has had it.
func moveFrom(ctx context.Context, from, to disk.Dir) (isFound bool, _ error) {
	hasLog, logErr := has(from, LogPath)
	isLeft, leftErr := has(from, leftName)
	isUsed, usedErr := has(to, queuesName)
	if err := cmp.Or(logErr, leftErr, usedErr); err != nil {
		return false, err
	}
	if isUsed || (!hasLog && !isLeft) { // an outbox that has lost its record must not get an outdated one
		return false, nil
	}
	if hasLog {
		if err := copyOutbox(ctx, from, to); err != nil {
			return true, err
		}
		if err := from.Rename(stateName, from, leftName); err != nil {
			return true, err
		}
	}
	if err := from.Sync(); err != nil {
		return true, err
	}
	if err := inSub(from, leftName, func(left disk.Dir) error { return moveIfExists(from, queuesName, left) }); err != nil {
		return true, err
	}
	return true, cmp.Or(removeTree(from, leftName), from.Sync())
}

// copyOutbox performs M1 and M2.
func copyOutbox(ctx context.Context, from, to disk.Dir) error {
	if err := removeTree(to, movingName); err != nil {
		return err
	}
	if err := to.Rename(movedName, to, movingName); err != nil && !errors.Is(err, fs.ErrNotExist) { // it must never be partial
		return err
	}
	if err := cmp.Or(to.Sync(), removeTree(to, movingName)); err != nil {
		return err
	}
	moving, err := to.Sub(movingName, true)
	if err != nil {
		return err
	}
	err = copyStateAndQueues(ctx, from, moving)
	if err := errors.Join(err, moving.Sync(), moving.Close()); err != nil {
		return errors.Join(err, removeTree(to, movingName))
	}
	return cmp.Or(to.Rename(movingName, to, movedName), to.Sync())
}

func copyStateAndQueues(ctx context.Context, from, to disk.Dir) error {
	if err := copyLocked(ctx, from, to, stateName); err != nil {
		return err
	}
	return copyLocked(ctx, from, to, queuesName)
}

// copyLocked copies a state directory that no process uses. An outbox that was never open lacks .relay.
func copyLocked(ctx context.Context, from, to disk.Dir, name string) error {
	return inSub(from, name, func(state disk.Dir) error {
		lock, err := connector.Lock(state)
		if err != nil {
			return err
		}
		return errors.Join(copyTree(ctx, state, to, name), disk.Unlock(lock))
	})
}

// finishMove performs M4 if it is due.
func finishMove(to disk.Dir) error {
	err := inSub(to, movedName, func(moved disk.Dir) error {
		if err := moveIfExists(moved, queuesName, to); err != nil {
			return err
		}
		if hasState, err := has(moved, stateName); !hasState {
			return err
		}
		if err := removeTree(to, stateName); err != nil { // it has the decision of NewPath
			return err
		}
		return moveIfExists(moved, stateName, to)
	})
	if err != nil {
		return err
	}
	return removeTree(to, movedName)
}

// copyTree durably copies the entries of a directory into a new directory. The outbox restores its hard links itself.
func copyTree(ctx context.Context, from, parent disk.Dir, name string) error {
	to, err := parent.Sub(name, true)
	if err != nil {
		return err
	}
	err = disk.Each(from, func(e disk.Entry) error {
		switch {
		case ctx.Err() != nil, e.Name == connector.LockName:
			return ctx.Err()
		case e.Type.IsDir():
			return inSub(from, e.Name, func(sub disk.Dir) error { return copyTree(ctx, sub, to, e.Name) })
		case e.Type&fs.ModeSymlink != 0:
			return copyLink(from, to, e.Name)
		}
		return copyFile(from, to, e.Name)
	})
	return errors.Join(err, to.Sync(), to.Close())
}

func copyLink(from, to disk.Dir, name string) error {
	st, statErr := from.Stat(name)
	target, err := from.Readlink(name)
	if err := cmp.Or(statErr, err); err != nil {
		return err
	}
	if err := to.Symlink(target, name); err != nil {
		return err
	}
	if err := to.SetLinkTime(name, st.MTime); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

func copyFile(from, to disk.Dir, name string) error {
	original, err := from.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = original.Close() }() // it was only read
	f, err := to.Create(name, original.Opened().Mode.Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(f, original)
	if tag := original.Tag(); tag != "" && err == nil {
		err = f.SetTag(tag)
	}
	return errors.Join(err, f.SetTimes(original.Opened().MTime), f.Sync(), f.Close())
}

func has(d disk.Dir, path string) (bool, error) {
	_, err := disk.NewTree(d).Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func hasAny(d disk.Dir, paths ...string) (bool, error) {
	for _, path := range paths {
		if exists, err := has(d, path); exists || err != nil {
			return exists, err
		}
	}
	return false, nil
}

// isVacated reports whether an outbox looks as a move leaves it from M3 on.
func isVacated(outbox disk.Dir) bool {
	hasState, stateErr := hasAny(outbox, stateName, queuesName)
	isLeft, leftErr := has(outbox, leftName)
	return cmp.Or(stateErr, leftErr) == nil && (isLeft || !hasState)
}

// inSub calls work with a subdirectory, if that exists.
func inSub(d disk.Dir, name string, work func(disk.Dir) error) error {
	sub, err := d.Sub(name, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(work(sub), sub.Close())
}

func moveIfExists(from disk.Dir, name string, to disk.Dir) error {
	if err := from.Rename(name, to, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cmp.Or(to.Sync(), from.Sync())
}

func removeTree(parent disk.Dir, name string) error {
	if exists, err := has(parent, name); !exists {
		return err
	}
	err := inSub(parent, name, func(d disk.Dir) error {
		return disk.Each(d, func(e disk.Entry) error {
			if e.Type.IsDir() {
				return removeTree(d, e.Name)
			}
			return d.Remove(e.Name)
		})
	})
	return cmp.Or(err, parent.RemoveSub(name))
}
