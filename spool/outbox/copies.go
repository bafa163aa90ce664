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
// copy of a shared file instead of a queue link, and these steps replace K1 to K4:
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
//
// Nothing records that the copies belong together, because that would cost a synced file. The caller of a move
// therefore treats a file as shared if the rules name several clusters for it; see Outbox.MayBeCopy. The first
// delivered copy is archived, and each copy counts as a claimed file.

// errNoQueueLinks is returned when the file system does not support queue links.
var errNoQueueLinks = errors.New("the file system lacks symbolic links, hard links or link counts")

var errNoSpaceForCopies = errors.New("not enough free space to copy the file for each inbox")

// wrapNoQueueLinks wraps err in errNoQueueLinks if it means that links are unsupported.
func wrapNoQueueLinks(err error) error {
	if disk.IsUnsupported(err) {
		return fmt.Errorf("%w: %w", errNoQueueLinks, err)
	}
	return err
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

func planName(id spool.ID) string { return bodyName(id) + planSuffix }

// copier performs steps C1 to C5 for the claimer, whose mu guards it.
type copier struct {
	needed        bool // the file system does not support queue links; never cleared
	checksWriters bool
	bodies        *bodyStore
	queues        *queueSet
	resent        *resentRecords
}

// writePlan performs C1, except for the sync of shared/.
func (cp *copier) writePlan(f *claim) error {
	if sp, err := cp.bodies.dir.Space(); err == nil && sp.FreeBytes < f.Stat.Size*int64(len(f.items)-1) {
		if cp.queues.reserve.versions.Clear() {
			return cp.writePlan(f)
		}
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
	return writeSyncedFile(cp.bodies.dir, planName(f.id), append(text, '\n'))
}

// syncPlans completes C1.
func (cp *copier) syncPlans(c *claimBatch) error {
	for _, f := range c.files {
		if len(f.items) > 1 && !f.bodyMoved {
			return cp.bodies.dir.Sync()
		}
	}
	return nil
}

// distribute performs C3 to C5. When it is retried after a failure, it skips existing copies.
func (cp *copier) distribute(c *claimBatch) error {
	var spread []*claim
	for _, f := range c.files {
		if cp.needed && len(f.items) > 1 {
			spread = append(spread, f)
		}
	}
	if len(spread) == 0 {
		return nil
	}
	for _, step := range []func(*claim) error{cp.copyToOthers, cp.moveToLast} {
		for _, f := range spread {
			if err := step(f); err != nil {
				return fmt.Errorf("copy %s for each inbox: %w", f.Name, err)
			}
		}
		if err := syncQueues(c.queues); err != nil {
			return err
		}
	}
	for _, f := range spread {
		if err := disk.RemoveIfExists(cp.bodies.dir, planName(f.id)); err != nil {
			return err
		}
	}
	return nil
}

// copyToOthers performs C3 for one file, except for the sync.
func (cp *copier) copyToOthers(f *claim) error {
	if err := cp.checkWriter(f); err != nil {
		return err
	}
	for i := range f.items[:len(f.items)-1] {
		it := &f.items[i]
		err := placeCopy(it, func(name string) error { return cp.bodies.copyInto(it.queue, it.body, name) })
		if err != nil {
			return err
		}
		if body, err := cp.bodies.dir.Stat(bodyName(f.id)); err == nil { // otherwise an earlier call has performed C4
			cp.resent.addCopy(f.Name, body, it.stat)
		}
	}
	return nil
}

// moveToLast performs C4 for one file, except for the sync.
func (cp *copier) moveToLast(f *claim) error {
	it := &f.items[len(f.items)-1]
	return placeCopy(it, func(name string) error {
		err := cp.bodies.dir.Rename(it.body, it.queue.dir.Dir, name)
		if err == nil {
			cp.bodies.count.Add(-1)
		}
		return err
	})
}

// placeCopy calls put unless the file is already in its queue, and makes the item unshared.
func placeCopy(it *Item, put func(name string) error) error {
	if !it.Shared() {
		return nil // placed by an earlier call
	}
	name := it.fileName()
	st, err := it.queue.dir.Stat(name)
	isOtherEntry := err == nil && !st.Mode.IsRegular()
	if errors.Is(err, fs.ErrNotExist) || isOtherEntry {
		if err := put(name); err != nil {
			return err
		}
		st, err = it.queue.dir.Stat(name)
	}
	if err != nil {
		return err
	}
	exclusive := it.exclusive // it also applies to the copy
	*it = it.withStat(st)
	it.body = ""
	it.exclusive = exclusive
	return nil
}

// checkWriter returns ErrBusy while a file that could not be put back has a writer, because its
// copies would be incomplete. Other claims wait until the writer is done.
func (cp *copier) checkWriter(f *claim) error {
	if it := f.items[0]; !cp.checksWriters || !it.Shared() || it.exclusive {
		return nil
	}
	busy, err := intake.IsOpenForWriting(cp.bodies.dir, f.items[0].body)
	if busy {
		return ErrBusy
	}
	if errors.Is(err, disk.ErrNoLease) {
		return nil
	}
	return err
}

func (cp *copier) restorePlan(c *claimBatch, body string) error {
	if _, err := cp.bodies.dir.Stat(body); errors.Is(err, fs.ErrNotExist) {
		return disk.RemoveIfExists(cp.bodies.dir, body+planSuffix)
	} else if err != nil {
		return err
	}
	text, err := disk.ReadSmall(cp.bodies.dir, body+planSuffix, 1<<20)
	if err != nil {
		return err
	}
	var p copyPlan
	err = json.Unmarshal(text, &p)
	id, idErr := spool.ParseID(p.ID)
	isWellFormed := err == nil && idErr == nil && p.Format == 1
	if !isWellFormed || bodyName(id) != body || len(p.To) < 2 {
		return fmt.Errorf("copy plan %s%s is damaged", body, planSuffix)
	}
	f := &claim{File: &intake.File{Name: p.Name}, from: cp.bodies.dir, fromName: body, id: id, bodyMoved: true}
	for _, to := range p.To {
		q, err := cp.queues.get(to.Queue)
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

// findPlans returns the bodies that have a plan, and removes the partial copies of an earlier run.
func (cp *copier) findPlans() (plans []string, err error) {
	var parts []string
	err = disk.Each(cp.bodies.dir.Dir, func(e disk.Entry) error {
		if body, is := strings.CutSuffix(e.Name, planSuffix); is && isBody(body) {
			plans = append(plans, body)
		} else if body, is := strings.CutSuffix(e.Name, partSuffix); is && isBody(body) {
			parts = append(parts, e.Name)
		}
		return nil
	})
	for _, name := range parts {
		err = errors.Join(err, disk.RemoveIfExists(cp.bodies.dir, name))
	}
	return plans, err
}
