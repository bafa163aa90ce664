package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A file gets its group and ACL when it is created in stage/, and keeps them when it is published. stage/ must
// therefore pass on the same setgid group and default ACL as the inbox directory. The node may be unable to
// assign that group or the setgid bit, so it replaces stage/ with a directory that has inherited them.

// nextStage is the name of the replacement before the exchange, and of the former stage/ after it. It holds
// only second links to stage files, so it can be removed whenever the entries of .relay are durable.
const nextStage = disk.NewPrefix + stageDir

var errUploadsUnfinished = errors.New("on this file system, the interrupted uploads must finish first")

// inherit replaces stage/ if necessary. It runs between openStage and recovery. A failure that leaves stage/
// usable is only a warning.
func (d *dirs) inherit(log *slog.Logger) (warning string, err error) {
	reopen, err := d.exchangeStage()
	if err != nil {
		warning = fmt.Sprintf("new files may lack the group or default ACL of the inbox directory (%v); "+
			"remove the cause and restart the node", err)
		log.Warn("new files may lack the group or default ACL of the inbox directory", "err", err)
	}
	if reopen {
		_ = d.stage.Close() // nothing was written to it
		if _, err := d.openStage(); err != nil {
			return warning, err
		}
	}
	if err := d.removeNextStage(); err != nil {
		log.Warn("cannot remove a temporary directory of the inbox; the next start tries again", "err", err)
	}
	return warning, nil
}

// inheritanceChanged reports whether the inbox directory has another setgid group or default ACL than at Open.
func (d *dirs) inheritanceChanged() bool {
	now, err := disk.InheritanceOf(d.root)
	return err == nil && now != d.inheritance
}

// exchangeStage replaces stage/ unless it agrees with the inbox directory. Recovery takes a missing stage file
// for a published one, so both directories durably have all files before they are exchanged. reopen reports
// that d.stage may be the former directory, even after an error.
func (d *dirs) exchangeStage() (reopen bool, err error) {
	d.inheritance, err = disk.InheritanceOf(d.root)
	if err != nil {
		return false, err
	}
	if has, err := disk.InheritanceOf(d.stage); err != nil || has == d.inheritance {
		return false, err
	}
	next, err := d.createNextStage()
	if err != nil {
		return false, err
	}
	err = disk.Each(d.stage, func(e disk.Entry) error { return d.stage.Link(e.Name, next, e.Name) })
	if err := errors.Join(err, next.Sync(), next.Close()); err != nil {
		return false, err
	}
	if err := disk.Exchange(d.relay, nextStage, stageDir); !disk.LacksRenameNew(err) {
		return true, err
	}
	// OpenZFS before 2.2 cannot exchange. A rename is atomic too, but replaces only an empty directory.
	err = d.relay.Rename(nextStage, d.relay, stageDir)
	if errors.Is(err, fs.ErrExist) {
		return true, errUploadsUnfinished
	}
	return true, err
}

// createNextStage creates an empty directory in the inbox directory, and moves it to .relay.
func (d *dirs) createNextStage() (disk.Dir, error) {
	if err := d.removeNextStage(); err != nil {
		return nil, err
	}
	if err := d.root.RemoveSub(nextStage); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	created, err := d.root.Sub(nextStage, true)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(created.Close(), d.root.RenameNew(nextStage, d.relay, nextStage), d.root.Sync(), d.relay.Sync()); err != nil {
		return nil, err
	}
	return d.relay.Sub(nextStage, false)
}

func (d *dirs) removeNextStage() error {
	next, err := d.relay.Sub(nextStage, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = disk.Each(next, func(e disk.Entry) error { return next.Remove(e.Name) })
	return errors.Join(err, next.Close(), d.relay.RemoveSub(nextStage))
}
