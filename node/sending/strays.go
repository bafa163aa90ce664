package sending

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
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

// strayReportFile has a strayReport. Only the service's user can read it, because it has file names.
const strayReportFile = "/run/bucket-relay-strays.json"

// strayReport lists the stray files that were written while the node was stopped. Only root can look underneath a mount,
// so the service gets the report from a step that runs before its start.
type strayReport struct {
	Version  int                    `json:"version"`
	Outboxes map[string]strayRecord `json:"outboxes"`
}

// RemoveStrayReport removes the result of [WriteStrayReport].
func RemoveStrayReport() { _ = safepath.Remove(strayReportFile) } // it is usually missing

// WriteStrayReport searches underneath the mounts of open and closed outboxes, and leaves the result for the next start
// of the service, which runs as user. After an error, the report may be incomplete.
func WriteStrayReport(open []config.Uploader, closed []string, user string) error {
	outboxes := map[string]outbox.Selection{}
	for _, path := range closed {
		outboxes[path] = outbox.Selection{Subdirectories: true}
	}
	for _, c := range open {
		outboxes[c.Spool] = selectionOf(c)
	}
	found, searchErr := searchStrays(outboxes, diskguard.ReloadWait)
	if len(found) == 0 {
		return searchErr
	}
	reader, err := userdb.Lookup(cmp.Or(user, "0"))
	if err != nil {
		return err
	}
	text, err := json.Marshal(strayReport{Version: 1, Outboxes: found})
	return errors.Join(searchErr, err, safepath.ReplaceFile(strayReportFile, text, 0o400, reader.UID, -1))
}

func readStrayReport() (map[string]strayRecord, error) {
	text, err := safepath.ReadFile(strayReportFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var report strayReport
	err = json.Unmarshal(text, &report)
	return report.Outboxes, err
}

// searchStrays searches all outboxes concurrently. It skips an outbox whose search hangs.
func searchStrays(outboxes map[string]outbox.Selection, timeout time.Duration) (map[string]strayRecord, error) {
	type search struct {
		done   chan struct{}
		record strayRecord
		err    error
	}
	searches := map[string]*search{}
	deadline := time.Now().Add(timeout)
	for path, sent := range outboxes {
		s := new(search)
		s.done = diskguard.Background(func() { s.record, s.err = searchOutbox(path, sent) })
		searches[path] = s
	}
	found := map[string]strayRecord{}
	var errs []error
	for path, s := range searches {
		if !diskguard.ClosedBy(s.done, deadline) {
			continue
		}
		if s.record.Files > 0 {
			found[path] = s.record
		}
		if s.err != nil {
			errs = append(errs, fmt.Errorf("look for hidden files in %s: %w", path, s.err))
		}
	}
	return found, errors.Join(errs...)
}

// searchOutbox counts the files underneath all mounts of one outbox. If there are none, it counts the files in a bare
// mount point, because the mount may still come before the node starts.
func searchOutbox(path string, sent outbox.Selection) (found strayRecord, err error) {
	if found, err = countLayers(path, sent); found.Files > 0 { // first, because it does not access the mounted disk
		return found, err
	}
	if resolved, linkErr := safepath.EvalSymlinks(path); linkErr == nil && resolved != path {
		found, err = countLayers(resolved, sent)
	}
	if _, idErr := safepath.Stat(filepath.Join(path, ".relay")); found.Files > 0 || !errors.Is(idErr, fs.ErrNotExist) {
		return found, err
	}
	if bare, openErr := openBareDir(path); openErr == nil { // the node reports the errors of a visible directory
		defer bare.close()
		found, _ = bare.count(sent)
	}
	return found, err
}

// countLayers adds up the files underneath each mount at or above path.
func countLayers(path string, sent outbox.Selection) (found strayRecord, err error) {
	for _, parent := range mount.CoveredFrom(path) {
		layer, layerErr := countCovered(parent, path, sent)
		err = errors.Join(err, layerErr)
		if layer.Files > 0 {
			layer.Files += found.Files
			layer.Hidden = true
			found = layer
		}
	}
	return found, err
}

// countCovered counts the files that path would have without the mounts below parent.
func countCovered(parent, path string, sent outbox.Selection) (strayRecord, error) {
	origin, err := mount.OriginOf(parent)
	if err != nil {
		return strayRecord{}, err
	}
	dir, err := mount.OpenUncovered(parent)
	if err != nil {
		return strayRecord{}, err
	}
	bare := newBareDir(dir, origin, strings.Split(strings.TrimPrefix(path[len(parent):], "/"), "/"))
	defer bare.close()
	return bare.count(sent)
}
