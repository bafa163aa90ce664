package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/version1"
)

// Unpacked tells what Unpack did.
type Unpacked struct {
	Files int `json:"files"` // back in the outbox
	// Renamed of them have another name than before, since theirs was taken.
	Renamed int `json:"renamed,omitempty"`
	// Again counts those that some collectors may have already: whoever sends them next
	// sends them to all.
	Again int `json:"again,omitempty"`
	Dead  int `json:"dead,omitempty"` // dead letters, which version 1 finds in dead/
}

// Unpack puts every file that waits in a queue back into the outbox, under its name, for
// who wants to go on with version 1 or with other tools. The outbox must not be open. A
// call that was cut short is completed by another one.
func Unpack(ctx context.Context, cfg Config) (Unpacked, error) {
	cfg.Watch = false
	done := cfg.Ready == intake.DoneFile
	if !done {
		cfg.Ready = intake.Rename // files that somebody writes to go back as well
	}
	o, err := Open(ctx, cfg)
	if err != nil {
		return Unpacked{}, err
	}
	u := unpacker{o: o, ctx: ctx, doneFiles: done}
	for _, step := range []func() error{u.claims, u.files, u.dead, u.leftovers} {
		if err = step(); err != nil {
			break
		}
	}
	return u.done, errors.Join(err, o.Close())
}

type unpacker struct {
	o    *Outbox
	ctx  context.Context
	done Unpacked
	// doneFiles says that a file needs its .done file to be taken again.
	doneFiles bool
}

// claims ends what an earlier run began to claim.
func (u *unpacker) claims() error {
	u.o.picking.Lock()
	defer u.o.picking.Unlock()
	return u.o.finishClaims()
}

// files puts back what is in the queues, first come first.
func (u *unpacker) files() error {
	for _, q := range append(u.o.Queues(), u.o.olds...) {
		for {
			items, err := q.Take(u.ctx, deadBatch)
			if err != nil {
				return err
			}
			if len(items) == 0 {
				break
			}
			for _, it := range items {
				if err := u.putBackIntact(q, it); err != nil {
					return fmt.Errorf("%s: %w", it.Name, err)
				}
			}
		}
	}
	return u.o.root.Sync()
}

// putBackIntact puts a file back unless it is corrupt. A corrupt file becomes a dead letter, because
// its digest record does not follow it into the outbox.
func (u *unpacker) putBackIntact(q *Queue, it Item) error {
	if !errors.Is(q.verify(it), ErrCorrupt) {
		return u.putBack(q, it)
	}
	cluster, collector, _ := CutQueueName(q.name)
	_, err := q.SetAside(u.ctx, []Item{it}, []Reason{{Code: CodeCorrupt, Reason: ErrCorrupt.Error(), Cluster: cluster, Collector: collector}})
	return err
}

func (u *unpacker) putBack(q *Queue, it Item) error {
	d, at := q.place(it)
	st, err := d.Stat(at)
	if errors.Is(err, fs.ErrNotExist) {
		return disk.RemoveIfThere(q.dir, it.fileName()) // a marker of a file that is back already
	}
	if err != nil {
		return err
	}
	if !st.Mode.IsRegular() {
		return spool.ErrNotRegular
	}
	own := it.Name
	for n := 1; ; n++ {
		name := numbered(own, n)
		err := spool.CheckPath(name)
		if err == nil {
			err = u.finished(name)
		}
		if err == nil {
			err = putNew(u.o.root, d, at, name)
		}
		// The directory has become a file, or the path is too long for a number: use the top directory.
		if errors.Is(err, spool.ErrUnsafe) || errors.Is(err, spool.ErrName) && own != path.Base(own) {
			own, n = path.Base(own), 0
			continue
		}
		if errors.Is(err, fs.ErrExist) {
			if it.Shared() && isSameInode(u.o.root, name, d, at) { // putNew was interrupted
				u.done.Again++
				return errors.Join(d.Remove(at), disk.RemoveIfThere(q.dir, it.fileName()))
			}
			if !it.Shared() && isSame(u.o.root, name, d, at, it) { // a copy, of which one is enough
				u.done.Again++
				return disk.RemoveIfThere(d, at)
			}
			continue
		}
		if err != nil {
			return err
		}
		u.done.Files++
		if name != it.Name {
			u.done.Renamed++
		}
		break
	}
	if it.Shared() {
		u.done.Again++
		return disk.RemoveIfThere(q.dir, it.fileName())
	}
	return nil
}

// finished makes the .done file of a file that is about to come back, if it needs one.
// fs.ErrExist when the file's name is taken.
func (u *unpacker) finished(name string) error {
	if !u.doneFiles {
		return nil
	}
	if _, err := u.o.root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	return writeWhole(u.o.root, name+intake.DoneSuffix, nil)
}

// numbered gives a name whose place is taken a number.
func numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return spool.SuffixedName(name, strconv.Itoa(n))
}

// dead gives dead letters the form that version 1 knows: one for each file, which says who
// still lacks it.
func (u *unpacker) dead() error {
	var all []Dead
	pending := map[string][]string{} // by the names of files in shared/
	err := u.o.EachDead(u.ctx, func(d Dead) error {
		if d.Queue == "" {
			return nil // has it already
		}
		all = append(all, d)
		if _, collector, _ := CutQueueName(d.Queue); d.item.Shared() && collector != "" {
			pending[d.item.body] = append(pending[d.item.body], collector)
		}
		return nil
	})
	for _, d := range all {
		if err == nil {
			err = u.putDead(d, pending[d.item.body])
		}
	}
	return err
}

func (u *unpacker) putDead(d Dead, pending []string) error {
	dq, err := u.o.deadQueue(d.Queue, false)
	if err != nil {
		return err
	}
	why := struct {
		version1.Header
		Reason
	}{version1.Header{Format: 1, ID: d.ID.String(), Name: d.Name}, d.Reason}
	if _, collector, _ := CutQueueName(d.Queue); len(pending) > 0 {
		why.Pending = pending
	} else if len(why.Pending) == 0 && collector != "" {
		why.Pending = []string{collector}
	}
	if d.item.Shared() && len(why.Delivered) == 0 {
		why.Delivered = []string{"the others"} // so that a retry is for these collectors alone
	}
	name := d.item.fileName()
	from, at := dq.place(d.item)
	if _, err := from.Stat(at); err == nil { // else it is there already, for all of them
		text, err := json.MarshalIndent(why, "", "  ")
		if err != nil {
			return err
		}
		if err := disk.ReplaceFile(u.o.dead, version1.ReasonName(name), append(text, '\n'), 0o640); err != nil {
			return err
		}
		if err := from.Rename(at, u.o.dead, name); err != nil {
			return err
		}
		u.done.Dead++
	}
	return errors.Join(u.o.dead.Sync(), disk.RemoveIfThere(dq.dir, name), disk.RemoveIfThere(dq.dir, reasonName(d.ID, d.Name)))
}

// leftovers removes what keeps version 1 away, last, and only if it would overlook nothing.
func (u *unpacker) leftovers() error {
	for _, q := range u.o.Queues() {
		if err := q.dir.Sync(); err != nil {
			return err
		}
	}
	if err := errors.Join(u.o.root.Sync(), u.o.shared.Sync(), u.o.queuesDir.Sync()); err != nil {
		return err
	}
	if some, err := anyUnderWay(u.o.queuesDir, 1); some || err != nil {
		return errors.Join(errLeftInQueues, err)
	}
	return errors.Join(disk.RemoveIfThere(u.o.relay, version1.ClaimedName), u.o.relay.Sync())
}

// errLeftInQueues is returned by Unpack when some file could not be put back.
var errLeftInQueues = errors.New("there are still files in queues/, which version 1 would overlook")
