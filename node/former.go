package node

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// mostFormer is how many directories that were outboxes are emptied at a time.
	mostFormer = 16
	// formerTime is how long one is kept open though it is empty: whoever writes may not have
	// noticed that it was moved.
	formerTime = 5 * time.Second
)

// formerPlace is a directory that was an outbox and has files yet.
type formerPlace struct {
	Spool string `json:"spool"` // the path that it was at
	ID    string `json:"id"`    // what it is known by, should something else be at its path
}

// failed notes why a former outbox is not opened; without an error it is no longer to be.
func (o *outboxes) failed(path string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.why[path] = err; err == nil {
		delete(o.waiting, path)
		delete(o.why, path)
	}
}

// formers are the former outboxes without a role.
func (o *outboxes) formers() map[string]formerPlace {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.waiting)
}

// troubles are those of an outbox whose former directories are not emptied yet.
func (o *outboxes) troubles(c config.Uploader) (ts []trouble) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(o.waiting)) {
		if o.waiting[path].Spool != c.Spool {
			continue
		}
		t := trouble{kind: string(httpapi.KindOutbox), name: c.Name, cause: c.Name + ": " + path, status: httpapi.StatusWaiting,
			reason: fmt.Sprintf("files wait in %s, which was the outbox", path), remedy: "if it lasts, see to the collectors that the others wait for"}
		if err := o.why[path]; err != nil {
			reason, remedy := explainSpoolError(path, err)
			t.status, t.reason, t.remedy = httpapi.StatusStuck, t.reason+": "+reason, remedy
		}
		ts = append(ts, t)
	}
	return ts
}

// openFormers begins to empty directories that wait for it.
func (o *outboxes) openFormers() {
	waiting := o.formers()
	for _, path := range slices.Sorted(maps.Keys(waiting)) {
		if cfg, known := o.configured(waiting[path].Spool); known && len(o.formerRoles()) < mostFormer {
			o.failed(path, o.openFormer(cfg, path, waiting[path].ID))
		}
	}
}

func (o *outboxes) openFormer(c config.Uploader, path, id string) error {
	if slices.ContainsFunc(o.all(), func(r *uploaderRole) bool { return r.outbox.IsAt(path) }) {
		return nil // it is an outbox again
	}
	is, err := outbox.IDAt(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if is.String() != id {
		o.log.Warn("a directory that was an outbox is gone, with files that waited", "path", path, "outbox", c.Name)
		return nil
	}
	there := c
	there.Spool = path
	r, err := o.open(o.life, there)
	if err != nil {
		return err
	}
	former := o.formerRole(c, r)
	former.moved = time.Time{} // that was long ago
	o.change(func() { o.roles = append(slices.Clone(o.roles), former) })
	o.route()
	return nil
}

// noteFormers has the next start know what is to be emptied.
func (o *outboxes) noteFormers() {
	now := o.formers()
	for _, r := range o.formerRoles() {
		if path := r.outbox.Where(); path != "" {
			now[path] = r.place()
		}
	}
	if err := o.noted.Replace(now); err != nil {
		o.log.Debug("directories that were outboxes can't be noted", "err", err)
	}
}

func (o *outboxes) formerRoles() []*uploaderRole {
	return slices.DeleteFunc(slices.Clone(o.all()), func(r *uploaderRole) bool { return !r.former })
}

// formerRole is a role that only empties the directory that an outbox was. Of too many, the first
// that is empty is closed, else the one that had the longest time.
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

// followFormer closes a former outbox when there is nothing more to do in it.
func (o *outboxes) followFormer(r *uploaderRole) {
	switch err := r.outbox.Whole(); {
	case errors.Is(err, outbox.ErrGone):
		o.dropFormer(r)
	case errors.Is(err, outbox.ErrRemoved):
		o.putOff(r) // to be opened, and its directories made again
	case time.Since(r.moved) >= formerTime && r.emptied():
		o.dropFormer(r)
	}
}

// emptied reports whether an outbox holds only files that are meant to stay.
func (r *uploaderRole) emptied() bool {
	quiet := r.outbox.Quiet() // before the look at the numbers
	_, sending := r.uploader.Report()
	st := r.outbox.Stats()
	return quiet && sending+st.Claimed+st.Dead+len(st.Rejected) == 0 && st.Ahead == meantToStay(st)
}

func (r *uploaderRole) place() formerPlace {
	return formerPlace{r.cfg.Spool, r.outbox.SpoolID().String()}
}

// putOff closes a former outbox, to be opened again.
func (o *outboxes) putOff(r *uploaderRole) {
	if path := r.outbox.Where(); path != "" {
		o.change(func() { o.waiting[path] = r.place() })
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
