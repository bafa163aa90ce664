package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// mostFormer is the maximum number of former outboxes that are drained at the same time.
	mostFormer = 16
	// formerTime is the minimum time for which a former outbox stays open, even if it is empty. A
	// producer may not have noticed the move yet.
	formerTime = 5 * time.Second
)

// formerPlace records a former outbox: a directory that was replaced while it still held files.
type formerPlace struct {
	Spool string `json:"spool"` // the configured path of the outbox
	ID    string `json:"id"`    // the spool id, which distinguishes it from another directory at its path
	// Path is where the directory was last seen, if that differs from the map key of its entry.
	Path string `json:"path,omitempty"`
	// Empty reports that no files were left to send, so the directory may disappear.
	Empty bool `json:"empty,omitempty"`
}

// addFormer adds an entry under its path, or under its path and id if another directory has that
// path.
func addFormer(entries map[string]formerPlace, path string, p formerPlace) {
	if other, taken := entries[path]; taken && other.ID != p.ID {
		p.Path, path = path, path+"#"+p.ID
	}
	entries[path] = p
}

// failed records why a former outbox could not be opened. A nil err removes it from the waiting
// list.
func (o *outboxes) failed(path string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.why[path] = err; err == nil {
		delete(o.waiting, path)
		delete(o.why, path)
	}
}

// formers returns the former outboxes that are not open.
func (o *outboxes) formers() map[string]formerPlace {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.waiting)
}

// troubles reports the former directories of an outbox that are waiting to be opened.
func (o *outboxes) troubles(c config.Uploader) (ts []trouble) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(o.waiting)) {
		if o.waiting[key].Spool != c.Spool {
			continue
		}
		path := cmp.Or(o.waiting[key].Path, key)
		t := trouble{kind: string(httpapi.KindOutbox), name: c.Name, cause: c.Name + ": " + key, status: httpapi.StatusWaiting,
			reason: fmt.Sprintf("files wait in %s, which was the outbox", path), remedy: "if it lasts, see to the collectors that the others wait for"}
		if err := o.why[key]; err != nil {
			reason, remedy := explainSpoolError(path, err)
			t.status, t.reason, t.remedy = httpapi.StatusStuck, t.reason+": "+reason, remedy
		}
		ts = append(ts, t)
	}
	return ts
}

// openFormers starts draining the waiting former outboxes, up to mostFormer.
func (o *outboxes) openFormers() {
	waiting := o.formers()
	for _, key := range slices.Sorted(maps.Keys(waiting)) {
		if cfg, known := o.configured(waiting[key].Spool); known && len(o.formerRoles()) < mostFormer {
			o.failed(key, o.openFormer(cfg, key, waiting[key]))
		}
	}
}

// openFormer starts to empty a former outbox. A nil error means that its entry is no longer needed.
func (o *outboxes) openFormer(c config.Uploader, key string, p formerPlace) error {
	path := cmp.Or(p.Path, key)
	is, err := outbox.IDAt(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if is.String() != p.ID {
		return o.missingFormer(key, p)
	}
	if slices.ContainsFunc(o.all(), func(r *uploaderRole) bool { return r.outbox.IsAt(path) }) {
		return nil // it is an outbox again
	}
	there := c
	there.Spool = path
	r, err := o.open(o.life, there)
	if err != nil {
		return err
	}
	former := o.formerRole(c, r)
	former.moved = time.Time{} // the move is not recent, so formerTime does not apply
	o.change(func() { o.roles = append(slices.Clone(o.roles), former) })
	o.route()
	return nil
}

// missingFormer returns the error for a former outbox that is not at its path. It returns nil if the
// directory was empty or is open at another path.
func (o *outboxes) missingFormer(key string, p formerPlace) error {
	if p.Empty || slices.ContainsFunc(o.all(), func(r *uploaderRole) bool { return r.outbox.SpoolID().String() == p.ID }) {
		return nil
	}
	return &spool.RemedyError{
		Err: errors.New("that directory cannot be found: a mount hides it, or it was unmounted, moved or removed"),
		Remedy: fmt.Sprintf("make it visible at %s again until its files are sent, for example by unmounting the file system that hides it; "+
			"to give up the files, stop the node, delete the entry %q from %s and start the node", cmp.Or(p.Path, key), key, o.noted.File()),
	}
}

// noteFormers records the former outboxes for the next start.
func (o *outboxes) noteFormers() {
	now := o.formers()
	for _, r := range o.formerRoles() {
		if path := r.lastPath(); path != "" {
			addFormer(now, path, r.place())
		}
	}
	if err := o.noted.Replace(now); err != nil {
		o.log.Debug("directories that were outboxes can't be noted", "err", err)
	}
}

func (o *outboxes) formerRoles() []*uploaderRole {
	return slices.DeleteFunc(slices.Clone(o.all()), func(r *uploaderRole) bool { return !r.former })
}

// formerRole returns a role that drains the previous directory of an outbox. If mostFormer are open
// already, it closes the first empty one, or else the one that has been open longest.
func (o *outboxes) formerRole(c config.Uploader, r *uploaderRole) *uploaderRole {
	former := &uploaderRole{cfg: c, outbox: r.outbox, uploader: r.uploader, sender: r.sender, rated: r.rated, monitor: r.monitor, log: r.log, former: true, moved: time.Now()}
	if others := o.formerRoles(); len(others) >= mostFormer {
		if i := slices.IndexFunc(others, (*uploaderRole).emptied); i >= 0 {
			o.dropFormer(others[i])
		} else {
			o.putOff(others[0])
		}
	}
	former.name = c.Name + " (replaced)"
	for i := 2; slices.ContainsFunc(o.all(), func(r *uploaderRole) bool { return r.name == former.name }); i++ {
		former.name = fmt.Sprintf("%s (replaced %d)", c.Name, i)
	}
	former.outbox.Rescan()
	return former
}

// followFormer closes a former outbox that is empty or gone.
func (o *outboxes) followFormer(r *uploaderRole) {
	switch err := r.outbox.Whole(); {
	case errors.Is(err, outbox.ErrGone):
		o.dropFormer(r)
	case errors.Is(err, outbox.ErrRemoved):
		o.putOff(r) // reopening recreates its directories
	case time.Since(r.moved) >= formerTime && r.emptied():
		o.dropFormer(r)
	}
}

// emptied reports whether an outbox holds only files that are meant to stay.
func (r *uploaderRole) emptied() bool {
	quiet := r.outbox.Quiet() // must precede reading the counts
	_, sending := r.uploader.Report()
	st := r.outbox.Stats()
	return quiet && sending+st.Claimed+st.Dead+len(st.Rejected) == 0 && st.Ahead == meantToStay(st)
}

func (r *uploaderRole) place() formerPlace {
	return formerPlace{Spool: r.cfg.Spool, ID: r.outbox.SpoolID().String(), Empty: r.emptied()}
}

// lastPath returns where to look for a former outbox later, or "" if that is unknown. A directory on
// a detached file system has no valid path, so it is expected at the path of the outbox.
func (r *uploaderRole) lastPath() string {
	path := r.outbox.Where()
	if path != "" && path != r.cfg.Spool && !r.outbox.IsAt(path) && r.outbox.Where() == path {
		return r.cfg.Spool
	}
	return path
}

// putOff closes a former outbox and schedules it to be reopened.
func (o *outboxes) putOff(r *uploaderRole) {
	if path := r.lastPath(); path != "" {
		p := r.place()
		o.change(func() { addFormer(o.waiting, path, p) })
	}
	o.dropFormer(r)
}

func (o *outboxes) dropFormer(r *uploaderRole) {
	o.replace(r, nil, nil)
	o.closeFormer(r)
}

func (o *outboxes) closeFormer(r *uploaderRole) {
	if err := o.closeSoon(r); err != nil {
		r.log.Warn("the directory that was the outbox is not closed well", "err", err)
	}
}
