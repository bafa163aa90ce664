package sending

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// MaxFormer is the maximum number of former outboxes that are drained at the same time.
	MaxFormer = 16
	// formerTime is the minimum time for which a former outbox stays open, even if it is empty. A
	// producer may not have noticed the move yet.
	formerTime = 5 * time.Second
)

// formerRecord records a former outbox: a directory that was replaced while it still held files.
type formerRecord struct {
	Spool string `json:"spool"` // the configured path of the outbox
	ID    string `json:"id"`    // the spool id, which distinguishes it from another directory at its path
	// Path is where the directory was last seen, if that differs from the map key of its entry.
	Path string `json:"path,omitempty"`
	// Empty reports that no files were left to send, so the directory may disappear.
	Empty bool `json:"empty,omitempty"`
}

// addFormer adds the record p to entries, with path as the map key. If the record of another
// directory already has that map key, it uses "<path>#<id>" instead.
func addFormer(entries map[string]formerRecord, path string, p formerRecord) {
	if other, taken := entries[path]; taken && other.ID != p.ID {
		p.Path, path = path, path+"#"+p.ID
	}
	entries[path] = p
}

// setFormerErr records why a former outbox could not be opened. A nil err removes the former outbox
// from o.waiting.
func (o *Outboxes) setFormerErr(path string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.waitingErr[path] = err; err == nil {
		delete(o.waiting, path)
		delete(o.waitingErr, path)
	}
}

// formers returns the former outboxes that are not open.
func (o *Outboxes) formers() map[string]formerRecord {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.waiting)
}

// openFormers starts draining the waiting former outboxes, up to MaxFormer.
func (o *Outboxes) openFormers() {
	waiting := o.formers()
	for _, key := range slices.Sorted(maps.Keys(waiting)) {
		if cfg, known := o.configured(waiting[key].Spool); known && len(o.formerRoles()) < MaxFormer {
			o.setFormerErr(key, o.openFormer(cfg, key, waiting[key]))
		}
	}
}

// openFormer opens a former outbox and starts to send its remaining files. A nil error means that the
// outbox is open or has nothing to send, so the caller can remove it from the waiting list.
func (o *Outboxes) openFormer(c config.Uploader, key string, p formerRecord) error {
	path := cmp.Or(p.Path, key)
	is, err := outbox.ReadSpoolID(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if is.String() != p.ID {
		return o.missingFormer(key, p)
	}
	if slices.ContainsFunc(o.all(), func(r *role) bool { return r.outbox.IsAt(path) }) {
		return nil // it is an outbox again
	}
	if err := o.checkArchive(c); err != nil {
		return err
	}
	there := c
	there.Spool, there.Copy = path, ""
	r, err := o.open(o.life, there)
	if err != nil {
		return err
	}
	former := o.formerRole(c, r)
	former.moved = time.Time{} // the move is not recent, so formerTime does not apply
	o.locked(func() { o.roles = append(slices.Clone(o.roles), former) })
	o.route()
	return nil
}

// checkArchive returns an error if an outbox has an archive that is not mounted or has a fault.
func (o *Outboxes) checkArchive(c config.Uploader) error {
	if c.Archive == "" {
		return nil
	}
	if err := o.mounts.CheckArchive(c.Archive); err != nil || o.checkDirectory == nil {
		return err
	}
	return o.checkDirectory(c.Archive)
}

// missingFormer returns the error for a former outbox that is not at its path. It returns nil if the
// directory was empty or is open at another path.
func (o *Outboxes) missingFormer(key string, p formerRecord) error {
	if p.Empty || slices.ContainsFunc(o.all(), func(r *role) bool { return r.outbox.SpoolID().String() == p.ID }) {
		return nil
	}
	return &spool.RemedyError{
		Err: errors.New("that directory cannot be found: a mount hides it, or it was unmounted, moved or removed"),
		Remedy: message.Format("make it visible at %s again until its files are sent, for example by unmounting the file system that hides it; "+
			"to abandon the files, stop the node, delete the entry %q from %s and start the node", cmp.Or(p.Path, key), key, o.saved.File()),
	}
}

// saveFormers records the former outboxes for the next start.
func (o *Outboxes) saveFormers() {
	now := o.formers()
	for _, r := range o.formerRoles() {
		if path := r.lastPath(); path != "" {
			addFormer(now, path, r.record())
		}
	}
	if err := o.saved.Replace(now); err != nil {
		o.log.Debug("cannot record the former outboxes", "err", err)
	}
}

func (o *Outboxes) formerRoles() []*role {
	return slices.DeleteFunc(slices.Clone(o.all()), func(r *role) bool { return !r.former })
}

// formerRole returns a role that drains the previous directory of an outbox. If MaxFormer are open
// already, it closes the first empty former outbox, or else the oldest.
func (o *Outboxes) formerRole(c config.Uploader, r *role) *role {
	r.copying.stop()
	former := &role{cfg: c, outbox: r.outbox, uploader: r.uploader, links: r.links, rate: r.rate, monitor: r.monitor, log: r.log, former: true, moved: time.Now()}
	if others := o.formerRoles(); len(others) >= MaxFormer {
		if i := slices.IndexFunc(others, (*role).isDrained); i >= 0 {
			o.closeAndRemove(others[i])
		} else {
			o.postpone(others[0])
		}
	}
	former.name = c.Name + " (replaced)"
	for i := 2; slices.ContainsFunc(o.all(), func(r *role) bool { return r.name == former.name }); i++ {
		former.name = fmt.Sprintf("%s (replaced %d)", c.Name, i)
	}
	former.outbox.Rescan()
	return former
}

// checkFormer closes a former outbox that is empty or gone.
func (o *Outboxes) checkFormer(r *role) {
	switch err := r.outbox.CheckIntact(); {
	case errors.Is(err, outbox.ErrGone):
		o.closeAndRemove(r)
	case errors.Is(err, outbox.ErrRemoved):
		o.postpone(r) // reopening recreates its directories
	case time.Since(r.moved) >= formerTime && r.isDrained():
		o.closeAndRemove(r)
	}
}

// isDrained reports whether an outbox has nothing left to send: it holds no files except those that
// the configuration leaves there on purpose (see countIntended).
func (r *role) isDrained() bool {
	quiet := r.outbox.IsUpToDate() // must precede reading the counts
	sending := inFlight(r.uploader.Status())
	st := r.outbox.Stats()
	return quiet && sending+st.Claimed+st.Retained+st.Dead+len(st.Rejected) == 0 && st.Unclaimed == countIntended(st)
}

func (r *role) record() formerRecord {
	return formerRecord{Spool: r.cfg.Spool, ID: r.outbox.SpoolID().String(), Empty: r.isDrained()}
}

// lastPath returns where to look for a former outbox later, or "" if that is unknown. A directory on
// a detached file system has no valid path, so it is expected at the path of the outbox.
func (r *role) lastPath() string {
	path := r.outbox.CurrentPath()
	if path != "" && path != r.cfg.Spool && !r.outbox.IsAt(path) && r.outbox.CurrentPath() == path {
		return r.cfg.Spool
	}
	return path
}

// postpone closes a former outbox and schedules it to be reopened.
func (o *Outboxes) postpone(r *role) {
	if path := r.lastPath(); path != "" {
		p := r.record()
		o.locked(func() { addFormer(o.waiting, path, p) })
	}
	o.closeAndRemove(r)
}

func (o *Outboxes) closeAndRemove(r *role) {
	o.replace(r, nil, nil)
	o.closeOrWarn(r)
}

func (o *Outboxes) closeOrWarn(r *role) {
	if err := o.closeSoon(r); err != nil {
		r.log.Warn("cannot close the former outbox cleanly", "err", err)
	}
}
