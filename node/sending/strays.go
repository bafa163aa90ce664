package sending

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file reports stray files: files that a producer writes to an outbox's path while its disk is not mounted. The
// mount will hide them. They are not sent, because they would overtake the files that are queued on the disk, and the
// node often may not write to a bare mount point.

func selectionOf(c config.Uploader) outbox.Selection { return c.Selection().OfOutbox() }

// bareDir is an outbox's path on the file system underneath its mount. It stays readable after the mount, so files that
// were written just before the mount are counted too.
type bareDir struct {
	nearest disk.Dir // the directory itself, or its nearest parent if it is missing or unreadable
	below   []string // the components from there
	place   string   // identifies the directory across restarts
}

func openBareDir(path string) (*bareDir, error) {
	var below []string
	nearest, err := disk.Open(path)
	needsParent := func(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) }
	for needsParent(err) && filepath.Dir(path) != path {
		below = append([]string{filepath.Base(path)}, below...)
		path = filepath.Dir(path)
		nearest, err = disk.Open(path)
	}
	if err != nil {
		return nil, err
	}
	origin, err := mount.OriginOf(path)
	if err != nil {
		return nil, errors.Join(err, nearest.Close())
	}
	if err := disk.CheckPathLeadsTo(disk.Open, path, nearest); err != nil { // a mount may have come in between
		return nil, errors.Join(err, nearest.Close())
	}
	return newBareDir(nearest, origin, below), nil
}

func newBareDir(nearest disk.Dir, origin mount.Origin, below []string) *bareDir {
	return &bareDir{nearest: nearest, below: below, place: origin.FileSystem + ":" + filepath.Join(origin.Dir, strings.Join(below, "/"))}
}

func (b *bareDir) count(sent outbox.Selection) (strayRecord, error) {
	found, err := outbox.CountUnclaimed(b.nearest, b.below, sent)
	return strayRecord{Files: found.Files, Example: found.Example, Place: b.place, Oldest: found.Oldest.UnixNano()}, err
}

// isLocked reports whether an unreadable directory is root's. Administrators keep producers out of a mount point that way.
func (b *bareDir) isLocked() bool {
	if len(b.below) == 0 {
		return false
	}
	st, err := b.nearest.Stat(b.below[0])
	return err == nil && st.UID == 0
}

func (b *bareDir) close() {
	if b != nil {
		_ = b.nearest.Close() // it was only read
	}
}

// strayWatch follows the stray files of one outbox.
type strayWatch struct {
	task   diskguard.Task
	bare   *bareDir                    // may be nil; used only in task
	record atomic.Pointer[strayRecord] // never nil
}

// set replaces the record, except for the abandoned files.
func (w *strayWatch) set(record strayRecord) {
	record.Abandoned = w.record.Load().Abandoned
	w.record.Store(&record)
}

// update counts the stray files. mountErr is the result of Mounts.CheckSpool, and visible is what the outbox's path led
// to before that check. update takes ownership of visible.
func (w *strayWatch) update(visible *bareDir, mountErr error, sent outbox.Selection) {
	if w.bare != nil && w.bare.place != visible.place {
		w.count(sent)
	}
	record := *w.record.Load()
	if record.Files > 0 && record.Place != visible.place {
		record.Hidden = true
		w.record.Store(&record)
		visible.close()
		return
	}
	w.bare.close()
	w.bare = visible
	if isStillStray := record.Files > 0 && mountErr != nil; isStillStray || diskguard.AwaitsMount(mountErr) {
		w.count(sent)
	} else {
		w.forget()
	}
}

// count keeps the previous record if the directory cannot be read, unless that record has no files.
func (w *strayWatch) count(sent outbox.Selection) {
	found, err := w.bare.count(sent)
	switch {
	case err == nil || found.Files > 0:
		w.set(found)
	case errors.Is(err, fs.ErrPermission) && w.record.Load().Files == 0 && !w.bare.isLocked():
		w.set(strayRecord{Files: 1, Place: w.bare.place}) // an unreadable directory counts as one file
	}
}

func (w *strayWatch) forget() {
	w.bare.close()
	w.bare = nil
	w.set(strayRecord{})
}

// check updates the record of an outbox, and abandons its hidden files if an operator has run `bucket-relay confirm`.
// r is nil unless the outbox is open or away.
func (w *strayWatch) check(c config.Uploader, r *role, mounts *diskguard.Mounts) {
	visible, err := openBareDir(c.Spool)
	if err != nil {
		return // the outbox reports its own state, and the record stays
	}
	mountErr := mounts.CheckSpool(c.Spool, outbox.ReadSpoolID)
	if disk.CheckPathLeadsTo(disk.Open, visible.nearest.Path(), visible.nearest) != nil {
		visible.close() // a mount has come in between, so mountErr describes another directory
		return
	}
	w.update(visible, mountErr, selectionOf(c))
	isInUse := r != nil && r.outbox.IsAt(c.Spool) // otherwise a confirmation is meant for the new disk
	if isInUse && w.record.Load().Hidden && diskguard.TakeConfirmation(c.Spool) {
		w.record.Store(&strayRecord{Abandoned: w.record.Load().fingerprint()})
		w.forget()
	}
}

// checkStrays counts the stray files of the outboxes that have some, or whose disks may be missing.
func (ds *outboxDirs) checkStrays() {
	for _, d := range ds.in(stateClosed, statePending, stateOpen, stateAway) {
		c, isConfigured := ds.configured(d.configuredPath)
		mayHaveStrays := d.strays.Files > 0 || d.state == stateAway || diskguard.AwaitsMount(d.cause)
		if d.watch == nil && isConfigured && mayHaveStrays {
			d.watch = new(strayWatch)
			d.watch.record.Store(new(d.strays))
		}
		if d.watch == nil {
			continue
		}
		w, r := d.watch, d.role // a task that hangs must not read d
		hasEnded := w.task.Run(diskguard.CheckWait, func() {
			if isConfigured {
				w.check(c, r, ds.mounts)
			} else {
				w.forget()
			}
		})
		if isConfigured || !d.strays.Hidden { // a closed outbox keeps reporting its hidden files
			ds.locked(func() { d.strays = *w.record.Load() })
		}
		if hasEnded && w.bare == nil {
			d.watch = nil
		}
	}
}

// findEarlierStrays takes over the stray files that root finds at the start. Only root can look underneath a mount,
// so a sandboxed service reads the result of [WriteStrayReport].
func (ds *outboxDirs) findEarlierStrays() {
	var found map[string]strayRecord
	var err error
	if ds.mounts.Host() != nil {
		found, err = readStrayReport()
	} else if os.Geteuid() == 0 {
		outboxes := map[string]outbox.Selection{}
		for _, d := range ds.in(stateClosed, stateOrphaned) {
			outboxes[d.path] = d.record.selection()
		}
		for _, c := range ds.cfg {
			outboxes[c.Spool] = selectionOf(c)
		}
		found, err = searchStrays(outboxes, diskguard.CheckWait)
	}
	if err != nil { // as in most containers
		ds.log.Debug("cannot look underneath the mounts of outboxes", "err", err)
	}
	ds.adoptStrays(found)
}

// adoptStrays stores the records that root has found, which are keyed by the path of the outbox.
func (ds *outboxDirs) adoptStrays(found map[string]strayRecord) {
	for _, d := range ds.list {
		record, isFound := found[d.path]
		isNewOutbox := ds.mounts.Saved()[d.path].ID == ""
		switch {
		case !isFound || !ds.ownsPath(d):
		case record.fingerprint() == d.strays.Abandoned: // an operator has given these files up
		case !record.Hidden && isNewOutbox: // ordinary files that wait for the first start
		case !record.Hidden && d.strays.Files > 0: // checkStrays follows the existing record
		default:
			record.Abandoned = d.strays.Abandoned
			ds.locked(func() { d.strays = record })
		}
	}
}

// strayIssues reports the stray files of an outbox.
func (v *view) strayIssues(c config.Uploader) []health.Issue {
	record := v.strays
	if record.Files == 0 {
		return nil
	}
	files := fmt.Sprintf("%d files, such as %q,", record.Files, record.Example)
	if record.Example == "" {
		files = "any files (the node may not list them)"
	} else if record.Files == 1 {
		files = fmt.Sprintf("the file %q", record.Example)
	}
	condition := spool.Stuck(spool.CodeDisk, fmt.Sprintf("its disk is not mounted, and mounting it will hide %s in %s", files, c.Spool),
		"move the files to another directory, mount the disk, and move them back")
	if record.Hidden {
		condition = spool.Stuck(spool.CodeDisk, fmt.Sprintf("a mount hides %s written to %s while its disk was missing", files, c.Spool),
			message.Format("reach the files through a bind mount of the file system underneath, and move them into the outbox; "+
				"if this message stays, or to abandon the files, run %s", diskguard.ConfirmCommand(c.Spool)))
	}
	issue := health.Subject{Kind: health.KindOutbox, Name: c.Name}.Issue("stray", condition)
	issue.Files = record.Files
	return []health.Issue{issue}
}
