package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Unpacked is the result of Unpack.
type Unpacked struct {
	Files int `json:"files"` // files returned to the outbox
	// Renamed counts the files that got a different name because theirs was taken.
	Renamed int `json:"renamed,omitempty"`
	// Again counts the files that some collectors may already have. They will be sent to all
	// recipients again.
	Again int `json:"again,omitempty"`
	Dead  int `json:"dead,omitempty"` // dead letters, which stay in dead/
}

// Unpack returns every queued file to the outbox under its name, for use with other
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
	if err := u.returnUnconverted(); err != nil {
		return err
	}
	if err := u.returnFiles(); err != nil {
		return err
	}
	if err := u.countDead(); err != nil {
		return err
	}
	return u.finish()
}

// returnUnconverted returns the claims of format version 1, which stay outside the queues without a table.
func (u *unpacker) returnUnconverted() error {
	old := conversion{relay: u.o.dirs.relay, opened: map[string]disk.Dir{}}
	defer old.close()
	for _, e := range u.o.unconverted.files {
		if e.reason != nil {
			u.result.Dead++
			continue
		}
		d, err := old.open(e.dir...)
		if err != nil {
			return err
		}
		st, err := d.Stat(e.entry)
		if err != nil {
			return err
		}
		if err := u.putBack(newQueue(u.o, "", d, deliveryQueue), Item{ID: e.ID, Name: e.Name}.withStat(st)); err != nil {
			return fmt.Errorf("%s: %w", e.Name, err)
		}
	}
	return nil
}

// returnFiles returns the queued files to the outbox, oldest first.
func (u *unpacker) returnFiles() error {
	for _, q := range u.o.Queues() {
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
		why = Reason{Code: CodeCorrupt, Reason: err.Error()}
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

// countDead counts the dead letters that stay. A shared file that has returned to the outbox is no dead letter any more.
func (u *unpacker) countDead() error {
	return u.o.dead.Each(u.ctx, AllDead, func(Dead) error {
		u.result.Dead++
		return nil
	})
}

// finish makes the result durable, and checks that the queues are empty.
func (u *unpacker) finish() error {
	if err := errors.Join(syncQueues(u.o.Queues()), u.o.dirs.shared.Sync()); err != nil {
		return err
	}
	if some, err := hasClaimedFiles(u.o.dirs.queues, 1); some || err != nil {
		return errors.Join(errLeftInQueues, err)
	}
	return nil
}

// errLeftInQueues is returned by Unpack when some file could not be put back.
var errLeftInQueues = errors.New("some files remain in .relay/queues")
