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

// Unpacked is the result of Unpack.
type Unpacked struct {
	Files int `json:"files"` // files returned to the outbox
	// Renamed counts the files that got a different name because theirs was taken.
	Renamed int `json:"renamed,omitempty"`
	// Again counts the files that some collectors may already have. They will be sent to all
	// recipients again.
	Again int `json:"again,omitempty"`
	Dead  int `json:"dead,omitempty"` // dead letters, which version 1 finds in dead/
}

// Unpack returns every queued file to the outbox under its name, for use with version 1 or other
// tools. The outbox must not be open. Calling Unpack again completes an interrupted call.
func Unpack(ctx context.Context, cfg Config) (Unpacked, error) {
	cfg.Watch = false
	done := cfg.Ready == intake.DoneFile
	if !done {
		cfg.Ready = intake.Rename // also returns files that have a writer
	}
	o, err := Open(ctx, cfg)
	if err != nil {
		return Unpacked{}, err
	}
	u := unpacker{o: o, ctx: ctx, doneFiles: done}
	err = u.run()
	return u.result, errors.Join(err, o.Close())
}

type unpacker struct {
	o      *Outbox
	ctx    context.Context
	result Unpacked
	// doneFiles reports that a file needs a .done file to be claimed again.
	doneFiles bool
}

func (u *unpacker) run() error {
	if err := u.o.claims.flush(); err != nil {
		return err
	}
	if err := u.returnFiles(); err != nil {
		return err
	}
	if err := u.convertDeadLetters(); err != nil {
		return err
	}
	return u.removeLockout()
}

// returnFiles returns the queued files to the outbox, oldest first.
func (u *unpacker) returnFiles() error {
	for _, q := range u.o.claimedQueues() {
		for {
			items, err := q.Dequeue(u.ctx, deadBatch)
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
	return u.o.dirs.root.Sync()
}

// putBackIntact puts a file back unless it is corrupt or differs from its receipt. Such a file becomes a dead
// letter, because its digest record does not follow it into the outbox.
func (u *unpacker) putBackIntact(q *Queue, it Item) error {
	var why Reason
	switch err := q.verify(it); {
	case errors.Is(err, ErrCorrupt):
		why = Reason{Code: CodeCorrupt, Reason: ErrCorrupt.Error()}
	case errors.Is(err, ErrDiffers):
		why = Reason{Code: CodeDiffers, Reason: ErrDiffers.Error(), InDoubt: true}
	default:
		return u.putBack(q, it)
	}
	why.Cluster, why.Collector, _ = CutQueueName(q.name)
	_, err := q.DeadLetter(u.ctx, []Item{it}, []Reason{why})
	return err
}

func (u *unpacker) putBack(q *Queue, it Item) error {
	d, at := q.locate(it)
	st, err := d.Stat(at)
	if errors.Is(err, fs.ErrNotExist) {
		return disk.RemoveIfExists(q.dir, it.fileName()) // the queue link's file was already returned
	}
	if err != nil {
		return err
	}
	if !st.Mode.IsRegular() {
		return spool.ErrNotRegular
	}
	if spool.AcceptanceFor(it.Name) == spool.AcceptsTree {
		return errors.New("it stays in its queue, because an outbox would not send a hidden file or a directory again; the copied directory has the original")
	}
	own := it.Name
	for n := 1; ; n++ {
		name := numbered(own, n)
		err := u.putAs(d, at, name)
		dirIsFile := errors.Is(err, spool.ErrUnsafe)
		pathTooLong := errors.Is(err, spool.ErrName) && own != path.Base(own) // with the number in its name
		if dirIsFile || pathTooLong {                                         // use the top directory
			own = path.Base(own)
			n = 0
			continue
		}
		if errors.Is(err, fs.ErrExist) {
			if it.Shared() && disk.IsSameInode(u.o.dirs.root, name, d, at) { // PutNew was interrupted
				u.result.Again++
				return errors.Join(d.Remove(at), disk.RemoveIfExists(q.dir, it.fileName()))
			}
			if !it.Shared() && isLinkOrCopy(u.o.dirs.root, name, d, at, it) { // an identical copy was already returned
				u.result.Again++
				return disk.RemoveIfExists(d, at)
			}
			continue
		}
		if err != nil {
			return err
		}
		u.result.Files++
		if name != it.Name {
			u.result.Renamed++
		}
		break
	}
	if it.Shared() {
		u.result.Again++
		return disk.RemoveIfExists(q.dir, it.fileName())
	}
	return nil
}

// putAs moves the entry at of d into the outbox under a name. It returns fs.ErrExist if the name is taken.
func (u *unpacker) putAs(d disk.Dir, at, name string) error {
	if err := spool.CheckPath(name); err != nil {
		return err
	}
	if err := u.createDoneFile(name); err != nil {
		return err
	}
	return u.o.dirs.root.PutNew(d, at, name)
}

// createDoneFile creates the .done file for a file that is about to be returned, if it needs one. In that
// case it returns fs.ErrExist if the file's name is taken.
func (u *unpacker) createDoneFile(name string) error {
	if !u.doneFiles {
		return nil
	}
	if _, err := u.o.dirs.root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	return writeSyncedFile(u.o.dirs.root, name+intake.DoneSuffix, nil)
}

// numbered returns the n-th candidate for a name. The first is the name itself.
func numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return spool.SuffixedName(name, strconv.Itoa(n))
}

// convertDeadLetters converts dead letters to the format of version 1: one per file, with a reason that lists the
// collectors that still lack the file.
func (u *unpacker) convertDeadLetters() error {
	var all []Dead
	pending := map[string][]string{} // by body name
	err := u.o.dead.Each(u.ctx, AllDead, func(d Dead) error {
		if d.Queue == "" {
			return nil // already in the format of version 1
		}
		all = append(all, d)
		if _, collector, _ := CutQueueName(d.Queue); d.item.Shared() && collector != "" {
			pending[d.item.body] = append(pending[d.item.body], collector)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, d := range all {
		if err := u.convertDeadLetter(d, pending[d.item.body]); err != nil {
			return err
		}
	}
	return nil
}

func (u *unpacker) convertDeadLetter(d Dead, pending []string) error {
	dq, err := u.o.dead.dirs.open(d.Queue, false)
	if err != nil {
		return err
	}
	reason := struct {
		version1.Header
		Reason
	}{version1.Header{Format: 1, ID: d.ID.String(), Name: d.Name}, d.Reason}
	if _, collector, _ := CutQueueName(d.Queue); len(pending) > 0 {
		reason.Pending = pending
	} else if len(reason.Pending) == 0 && collector != "" {
		reason.Pending = []string{collector}
	}
	if d.item.Shared() && len(reason.Delivered) == 0 {
		reason.Delivered = []string{"the others"} // limits a retry to the pending collectors
	}
	name := d.item.fileName()
	from, at := dq.locate(d.item)
	if _, err := from.Stat(at); err == nil { // otherwise it was already moved for another queue
		text, err := json.MarshalIndent(reason, "", "  ")
		if err != nil {
			return err
		}
		if err := disk.ReplaceFile(u.o.dirs.dead, version1.ReasonName(name), append(text, '\n'), 0o640); err != nil {
			return err
		}
		if err := from.Rename(at, u.o.dirs.dead, name); err != nil {
			return err
		}
		u.result.Dead++
	}
	return errors.Join(u.o.dirs.dead.Sync(), disk.RemoveIfExists(dq.dir, name), disk.RemoveIfExists(dq.dir, reasonName(d.ID, d.Name)))
}

// removeLockout removes the file that locks out version 1, provided that the queues are empty. It must
// be the last step.
func (u *unpacker) removeLockout() error {
	for _, q := range u.o.Queues() {
		if err := q.dir.Sync(); err != nil {
			return err
		}
	}
	if err := errors.Join(u.o.dirs.root.Sync(), u.o.dirs.shared.Sync(), u.o.dirs.queues.Sync()); err != nil {
		return err
	}
	if some, err := hasClaimedFiles(u.o.dirs.queues, 1); some || err != nil {
		return errors.Join(errLeftInQueues, err)
	}
	return errors.Join(disk.RemoveIfExists(u.o.dirs.relay, version1.ClaimedName), u.o.dirs.relay.Sync())
}

// errLeftInQueues is returned by Unpack when some file could not be put back.
var errLeftInQueues = errors.New("some files remain in .relay/queues, where older versions do not find them")
