package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// If the outbox's directory is replaced, the node opens the new directory as a second outbox. The old outbox runs until
// it is empty, because a service may still write to it. If parts of .relay are removed, the node reopens the outbox.

// CheckLocation returns nil if the outbox is still at its path and has all its directories. It restores a
// missing spool-id file. It returns ErrMoved, ErrRemounted, ErrRemoved, or another error if nothing is at
// the path.
func (o *Outbox) CheckLocation() error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	err := disk.CheckAtPath(o.cfg.OpenDir, o.dirs.root, o.dirs.wasLink)
	if err != nil && !errors.Is(err, disk.ErrLink) && o.isRemounted() {
		return fmt.Errorf("outbox %s: %w", o.cfg.Dir, ErrRemounted)
	}
	if errors.Is(err, disk.ErrReplaced) {
		if st, selfErr := o.dirs.root.Self(); selfErr == nil && st.Links > 0 {
			return fmt.Errorf("outbox %s: %w", o.cfg.Dir, ErrMoved)
		}
		return fmt.Errorf("%w: %w", ErrRemoved, err)
	}
	if err != nil {
		return fmt.Errorf("outbox is not at its path: %w", err)
	}
	o.restoreIDFile()
	if err := o.checkDirs(); err != nil {
		return fmt.Errorf("%w: %w", ErrRemoved, err)
	}
	return nil
}

// isRemounted reports whether the directory at the outbox's path is this outbox on a new mount. Draining the open
// directory would then fail forever, or send each file a second time. A copy has the same id, but its original still
// works and is still mounted.
func (o *Outbox) isRemounted() bool {
	if id, err := ReadSpoolID(o.cfg.Dir); err != nil || id != o.id {
		return false
	}
	if _, err := o.dirs.root.Self(); err != nil {
		return true
	}
	was := disk.CurrentPath(o.dirs.root)
	isReachable := was != "" && disk.CheckPathLeadsTo(o.cfg.OpenDir, was, o.dirs.root) == nil
	if was == "" || isReachable || was != disk.CurrentPath(o.dirs.root) {
		return false // it was removed or renamed
	}
	if now, err := filepath.EvalSymlinks(o.cfg.Dir); err == nil && now != was {
		return true // its mount is detached
	}
	// The new mount covers the previous mount. A second mount of a share shows this outbox's own lock.
	isLocked, _ := disk.IsLocked(filepath.Join(o.cfg.Dir, relayName), lockName) // the next Open reports an error
	return isLocked || o.dirs.relay.Sync() != nil
}

// restoreIDFile restores the spool-id file if it was removed, for example by a job that deletes old files.
// Without it, the next Open would fail if files are queued.
func (o *Outbox) restoreIDFile() {
	if _, err := o.dirs.relay.Stat(spoolIDName); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err := writeID(o.dirs.relay, o.id); err != nil { // the next check retries
		o.log.Debug("cannot restore the missing spool-id file", "err", err)
	}
}

// CheckIntact returns nil if the outbox has all its directories, even if it was moved. Otherwise it
// returns ErrGone or ErrRemoved.
func (o *Outbox) CheckIntact() error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	if st, err := o.dirs.root.Self(); err == nil && st.Links == 0 {
		return ErrGone
	}
	o.restoreIDFile()
	if err := o.checkDirs(); err != nil {
		return fmt.Errorf("%w: %w", ErrRemoved, err)
	}
	return nil
}

// ReadSpoolID returns the id of the outbox at path without locking or changing the outbox. It returns
// fs.ErrNotExist if there is no id.
func ReadSpoolID(path string) (id spool.SpoolID, err error) {
	root, err := disk.Open(path)
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	relay, err := root.Sub(relayName, false)
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, relay.Close()) }()
	return readID(relay)
}

// checkDirs returns an error if .relay or a directory in it was removed or replaced.
func (o *Outbox) checkDirs() error {
	if err := disk.Within(o.dirs.root, relayName, o.dirs.relay); err != nil {
		return err
	}
	for name, d := range map[string]disk.Dir{
		queuesName: o.dirs.queues,
		sharedName: o.dirs.shared.Dir,
		deadName:   o.dirs.dead,
		doneName:   o.dirs.done,
	} {
		if err := disk.Within(o.dirs.relay, name, d); err != nil {
			return err
		}
	}
	if o.reserve.existed {
		if _, err := o.dirs.relay.Stat(reserveName); err != nil {
			return err
		}
	}
	for _, q := range o.Queues() {
		if err := disk.Within(o.dirs.queues, storedQueueName(o.dirs.queues, q.name), q.dir); err != nil {
			return err
		}
	}
	for _, q := range o.dead.dirs.all() {
		if err := disk.Within(o.dirs.dead, storedQueueName(o.dirs.dead, q.name), q.dir); err != nil {
			return err
		}
	}
	return nil
}

// IsAt reports whether a path leads to the directory of the outbox.
func (o *Outbox) IsAt(path string) bool {
	if o.calls.enter() != nil {
		return false
	}
	defer o.calls.leave()
	return disk.CheckPathLeadsTo(o.cfg.OpenDir, path, o.dirs.root) == nil
}

// Removed returns the number of known entries in queues whose directories were removed.
func (o *Outbox) Removed() (deliveries int) {
	if o.calls.enter() != nil {
		return 0
	}
	defer o.calls.leave()
	for _, q := range o.Queues() {
		if st, err := q.dir.Self(); err == nil && st.Links == 0 {
			deliveries += q.Len() + q.Delivered().Retained
		}
	}
	return deliveries
}

// CurrentPath returns the current path of the outbox directory, or "" if it is unknown.
func (o *Outbox) CurrentPath() string {
	if o.calls.enter() != nil {
		return ""
	}
	defer o.calls.leave()
	return disk.CurrentPath(o.dirs.root)
}

// RenewID gives a closed outbox a new spool id, and returns that id. A copy of another node's outbox needs one, because
// collectors would take both for one sender.
//
// Queued files stay in their queues. The other node may deliver them too, under ids that no collector can relate to the
// new ones, so they are flagged as possible duplicates. The id changes last, so the call can be repeated after a crash.
// The errors are as for [Open].
func RenewID(ctx context.Context, cfg Config) (id spool.SpoolID, err error) {
	o, err := Open(ctx, cfg)
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	for _, q := range o.Queues() {
		if err := q.flagQueued(); err != nil {
			return id, err
		}
	}
	id = spool.NewSpoolID()
	return id, writeID(o.dirs.relay, id)
}
