package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Some file systems have no symbolic links or do not count hard links. There, each queue gets a
// copy of a shared file instead of a marker, and these steps replace K1 to K4:
//
//	C1 durably write the plan shared/<id>.to, which lists the queues
//	C2 rename the file to shared/<id> and sync; the file is now claimed
//	K5 check the file
//	C3 durably copy it into each queue except the last
//	C4 rename it into the last queue and sync
//	C5 remove the plan
//
// A plan without its file is stale: the claim either never happened or is complete. If the file
// exists, the next run executes the plan before any queue makes the file available.

// errNoMarkers is returned when the file system does not support markers.
var errNoMarkers = errors.New("the file system lacks symbolic links, hard links or link counts")

var errNoSpaceForCopies = errors.New("not enough free space to copy the file for each collector")

// wrapNoMarkers wraps err in errNoMarkers if it means that links are unsupported.
func wrapNoMarkers(err error) error {
	if disk.IsUnsupported(err) {
		return fmt.Errorf("%w: %w", errNoMarkers, err)
	}
	return err
}

// MayBeCopy reports whether other collectors may have the file of an item that is not shared. That applies
// to a resent file, and to every file on a file system without markers, where a copy leaves no record.
func (o *Outbox) MayBeCopy(it Item) bool {
	if o.lacksLinks || o.beginCall() != nil {
		return true
	}
	defer o.endCall()
	_, resent := o.originalOf(it.Name, it.stat)
	return resent
}

// copyPlan is the content of shared/<id>.to.
type copyPlan struct {
	Format int                `json:"format"`
	ID     string             `json:"id"`
	Name   string             `json:"name"`
	To     []intake.Recipient `json:"to"`
}

const (
	planSuffix = ".to"
	partSuffix = ".part"
)

// bodyName is the name of a file in shared/.
func bodyName(id spool.ID) string { return strings.TrimSuffix(id.FileName(""), ".") }

func planName(id spool.ID) string { return bodyName(id) + planSuffix }

// isBody reports whether a name in shared/ is the name of a body.
func isBody(name string) bool {
	_, _, rest, ok := spool.CutFileName(name + ".x")
	return ok && rest == "x"
}

// writePlan performs C1, except for the sync of shared/.
func (o *Outbox) writePlan(f *claim) error {
	if sp, err := o.dirs.shared.Space(); err == nil && sp.FreeBytes < f.Stat.Size*int64(len(f.items)-1) {
		return errNoSpaceForCopies
	}
	p := copyPlan{Format: 1, ID: f.id.String(), Name: f.Name}
	for _, it := range f.items {
		p.To = append(p.To, intake.Recipient{Queue: it.queue.name, Fixed: it.Fixed})
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return writeSyncedFile(o.dirs.shared, planName(f.id), append(text, '\n'))
}

// syncPlans completes C1.
func (o *Outbox) syncPlans(c *claimBatch) error {
	for _, f := range c.files {
		if len(f.items) > 1 && !f.bodyMoved {
			return o.dirs.shared.Sync()
		}
	}
	return nil
}

// distributeCopies performs C3 to C5. When it is retried after a failure, it skips existing copies.
func (o *Outbox) distributeCopies(c *claimBatch) error {
	var spread []*claim
	for _, f := range c.files {
		if o.claiming.needsCopies && len(f.items) > 1 {
			spread = append(spread, f)
		}
	}
	if len(spread) == 0 {
		return nil
	}
	for _, step := range []func(*claim) error{o.copyToOthers, o.moveToLast} {
		for _, f := range spread {
			if err := step(f); err != nil {
				return fmt.Errorf("copy %s for each collector: %w", f.Name, err)
			}
		}
		if err := syncQueues(c.queues); err != nil {
			return err
		}
	}
	for _, f := range spread {
		if err := disk.RemoveIfExists(o.dirs.shared, planName(f.id)); err != nil {
			return err
		}
	}
	return nil
}

// copyToOthers performs C3 for one file, except for the sync.
func (o *Outbox) copyToOthers(f *claim) error {
	if err := o.checkWriter(f); err != nil {
		return err
	}
	for i := range f.items[:len(f.items)-1] {
		it := &f.items[i]
		err := o.placeCopy(it, func(name string) error { return o.copyInto(it.queue, it.body, name) })
		if err != nil {
			return err
		}
	}
	return nil
}

// moveToLast performs C4 for one file, except for the sync.
func (o *Outbox) moveToLast(f *claim) error {
	it := &f.items[len(f.items)-1]
	return o.placeCopy(it, func(name string) error {
		err := o.dirs.shared.Rename(it.body, it.queue.dir.Dir, name)
		if err == nil {
			o.counts.shared.Add(-1)
		}
		return err
	})
}

// placeCopy calls put unless the file is already in its queue, and marks the item as not shared.
func (o *Outbox) placeCopy(it *Item, put func(name string) error) error {
	if !it.Shared() {
		return nil // placed by an earlier call
	}
	name := it.fileName()
	st, err := it.queue.dir.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !st.Mode.IsRegular() {
		if err := put(name); err != nil {
			return err
		}
		st, err = it.queue.dir.Stat(name)
	}
	if err != nil {
		return err
	}
	exclusive, ahead := it.exclusive, it.preread // both also apply to the copy
	*it = it.withStat(st)
	it.body, it.exclusive, it.preread = "", exclusive, ahead
	return nil
}

// checkWriter returns ErrBusy while a file that could not be put back has a writer, because its
// copies would be incomplete. Other claims wait until the writer is done.
func (o *Outbox) checkWriter(f *claim) error {
	if it := f.items[0]; !o.cfg.Ready.ChecksWriters() || !it.Shared() || it.exclusive {
		return nil
	}
	busy, err := intake.IsOpenForWriting(o.dirs.shared, f.items[0].body)
	if busy {
		return ErrBusy
	}
	if errors.Is(err, disk.ErrNoLease) {
		return nil
	}
	return err
}

// copyInto copies a body into a queue. The copy is complete and durable before it gets its name.
func (o *Outbox) copyInto(q *Queue, body, name string) error {
	src, err := o.dirs.shared.Open(body)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	part := body + partSuffix
	if err := disk.RemoveIfExists(o.dirs.shared, part); err != nil {
		return err
	}
	if err := copyFile(src, o.dirs.shared, part); err != nil {
		return errors.Join(err, disk.RemoveIfExists(o.dirs.shared, part))
	}
	return o.dirs.shared.Rename(part, q.dir.Dir, name)
}

// restoreCopies loads the copy plans of an earlier run. The next Pick executes them. Until then,
// the queues withhold the copies that already exist.
func (o *Outbox) restoreCopies() error {
	var plans, parts []string
	err := disk.Each(o.dirs.shared.Dir, func(e disk.Entry) error {
		if body, is := strings.CutSuffix(e.Name, planSuffix); is && isBody(body) {
			plans = append(plans, body)
		} else if body, is := strings.CutSuffix(e.Name, partSuffix); is && isBody(body) {
			parts = append(parts, e.Name)
		}
		return nil
	})
	for _, name := range parts {
		err = errors.Join(err, disk.RemoveIfExists(o.dirs.shared, name))
	}
	if err != nil || len(plans) == 0 {
		return err
	}
	c := &claimBatch{alloc: o.ids.begin(), requeued: true, checked: true}
	for _, body := range plans {
		if err := o.restorePlan(c, body); err != nil {
			return fmt.Errorf("resume copying files into their queues: %w", err)
		}
	}
	if len(c.files) > 0 {
		o.claiming.needsCopies = true
	}
	o.claiming.unfinished = c
	return nil
}

func (o *Outbox) restorePlan(c *claimBatch, body string) error {
	if _, err := o.dirs.shared.Stat(body); errors.Is(err, fs.ErrNotExist) {
		return disk.RemoveIfExists(o.dirs.shared, body+planSuffix)
	} else if err != nil {
		return err
	}
	text, err := disk.ReadSmall(o.dirs.shared, body+planSuffix, 1<<20)
	if err != nil {
		return err
	}
	var p copyPlan
	err = json.Unmarshal(text, &p)
	id, idErr := spool.ParseID(p.ID)
	if err != nil || idErr != nil || p.Format != 1 || bodyName(id) != body || len(p.To) < 2 {
		return fmt.Errorf("copy plan %s%s is damaged", body, planSuffix)
	}
	f := &claim{File: &intake.File{Name: p.Name}, from: o.dirs.shared, fromName: body, id: id, bodyMoved: true}
	for _, to := range p.To {
		q, err := o.queue(to.Queue)
		if err != nil {
			return err
		}
		it := newItem(f, q, to.Fixed, body)
		q.expect(it)
		c.addItem(f, it)
	}
	c.files = append(c.files, f)
	return nil
}
