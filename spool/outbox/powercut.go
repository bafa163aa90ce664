package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A power cut can keep the name of a new file and lose its content. Such a file must not be sent. See "Files that a power
// cut has emptied" in DESIGN.md.

const (
	// runningPrefix begins the name of a flag file in .relay that exists while the outbox is open. The boot id follows.
	runningPrefix = "running-"
	// suspectsName is the file in .relay that has one line for each suspect: its size, and its mtime in nanoseconds.
	suspectsName = "suspects"
	// maxSuspectsBytes bounds that file, and holds more than two million lines.
	maxSuspectsBytes = 64 << 20

	// writebackTime is twice the time for which Linux keeps written data in memory by default (vm.dirty_expire_centisecs).
	writebackTime = time.Minute
	// pageBytes divides each size in which the kernel writes data back.
	pageBytes = 4096
	// maxSingleWrite is the longest time between the creation and the last write of a file that was written at once.
	maxSingleWrite = time.Second
)

// suspect identifies a version of a file that may have lost content. It survives a rename, and ends with a write or a touch.
type suspect struct{ size, mtime int64 }

func suspectOf(st disk.Stat) suspect { return suspect{st.Size, st.MTime.UnixNano()} }

// suspects is the set of files that may have lost content in a power cut. Only Open changes it.
type suspects map[suspect]bool

func readSuspects(relay disk.Dir) (suspects, error) {
	text, err := disk.ReadSmall(relay, suspectsName, maxSuspectsBytes)
	all := suspects{}
	for line := range strings.Lines(string(text)) {
		var s suspect
		if _, err := fmt.Sscan(line, &s.size, &s.mtime); err == nil {
			all[s] = true
		}
	}
	return all, ignoreNotExist(err)
}

func (all suspects) store(relay disk.Dir) error {
	if len(all) == 0 {
		return disk.RemoveIfExists(relay, suspectsName)
	}
	var text []byte
	for s := range all {
		text = fmt.Appendln(text, s.size, s.mtime)
	}
	return disk.ReplaceFile(relay, suspectsName, text, 0o640)
}

// bootCheck finds the suspects while an outbox is opened, and keeps the flag file that reveals the next power cut.
type bootCheck struct {
	cfg      *Config
	root     *disk.Tree
	relay    disk.Dir
	queues   *queueSet
	digests  *digestStore
	suspects suspects

	isFlagged bool // the flag file of this boot exists
}

// run needs the loaded queues, and must precede any change to their entries.
func (b *bootCheck) run(ctx context.Context) (err error) {
	b.suspects, err = readSuspects(b.relay)
	if err != nil {
		return err
	}
	if on, err := b.root.FileSystem(); b.cfg.BootID == "" || err != nil || !on.IsLocal() { // a close syncs a file on a share
		return nil
	}
	oldFlags, err := b.listOldFlags()
	if err != nil {
		return err
	}
	if err := b.forgetGone(ctx); err != nil {
		return err
	}
	if len(oldFlags) > 0 {
		if err := b.search(ctx, b.lastActivity(oldFlags[0]).Add(-writebackTime)); err != nil {
			return err
		}
	}
	if err := b.record(oldFlags); err != nil { // a full disk must not stop the deliveries that free it
		b.cfg.Logger.Warn("cannot record this boot in the outbox, so the next power cut may go unnoticed", "err", err,
			"remedy", "check the disk for errors and free space, and restart the node")
	}
	return nil
}

// close removes the flag file. A clean shutdown of the machine syncs the removal together with the files.
func (b *bootCheck) close() {
	if b.isFlagged {
		_ = b.relay.Remove(b.flagName()) // a flag file that stays costs only a search
	}
}

func (b *bootCheck) flagName() string { return runningPrefix + b.cfg.BootID }

// listOldFlags returns the flag files of the boots that have ended while the outbox was open.
func (b *bootCheck) listOldFlags() (names []string, err error) {
	err = disk.Each(b.relay, func(e disk.Entry) error {
		if strings.HasPrefix(e.Name, runningPrefix) && e.Name != b.flagName() {
			names = append(names, e.Name)
		}
		return nil
	})
	return names, err
}

// record stores the suspects before it replaces the flag files, so that a crash repeats the search.
func (b *bootCheck) record(oldFlags []string) error {
	if len(oldFlags) > 0 {
		if err := b.suspects.store(b.relay); err != nil {
			return err
		}
	}
	if err := writeSyncedFile(b.relay, b.flagName(), nil); err != nil {
		return err
	}
	b.isFlagged = true
	for _, name := range oldFlags {
		if err := b.relay.Remove(name); err != nil {
			return err
		}
	}
	return b.relay.Sync()
}

// forgetGone empties the set once no suspect is left in the outbox.
func (b *bootCheck) forgetGone(ctx context.Context) error {
	if len(b.suspects) == 0 {
		return nil
	}
	isLeft, err := hasClaimedFiles(b.relay, 3)
	if err != nil || isLeft {
		return err
	}
	err = b.eachUnclaimed(ctx, func(_ string, st disk.Stat) { isLeft = isLeft || b.suspects[suspectOf(st)] })
	if err != nil || isLeft {
		return err
	}
	clear(b.suspects)
	return b.suspects.store(b.relay)
}

// lastActivity returns the latest time at which the machine is known to have run before the power cut.
func (b *bootCheck) lastActivity(flag string) time.Time {
	st, _ := b.relay.Stat(flag) // the zero time makes the search cover all files
	last := st.MTime
	for _, q := range b.queues.all() {
		if st, err := q.dir.Self(); err == nil && st.MTime.After(last) {
			last = st.MTime
		}
	}
	return last
}

// search adds the suspects among the files that have entered the outbox since a time.
func (b *bootCheck) search(ctx context.Context, since time.Time) error {
	for _, q := range b.queues.all() {
		err := disk.Each(q.dir, func(e disk.Entry) error {
			if w, ok := parseEntry(e); ok && !spool.TimeOfSeq(w.seq).Before(since) {
				b.checkQueued(q, w)
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	return b.eachUnclaimed(ctx, func(name string, st disk.Stat) {
		if st.Changed().Before(since) {
			return
		}
		if parent, err := b.root.OpenDir(path.Dir(name)); err == nil {
			b.check(parent, path.Base(name), st)
			_ = parent.Close() // it was only read
		}
	})
}

// checkQueued skips a file with a digest record, which the sender compares anyway.
func (b *bootCheck) checkQueued(q *Queue, w queueEntry) {
	job := sealJob{unsealedFile{fileKey: w.fileKey, name: w.name}, q}
	if w.shared {
		job.body, _ = q.bodyOf(w.name) // the delivery reports an invalid link
	}
	dir, name := job.locate()
	st, err := dir.Stat(name)
	if err != nil {
		return
	}
	if r, _ := b.digests.lookup(job.digestID(), st.MTime); r == nil {
		b.check(dir, name, st)
	}
}

func (b *bootCheck) check(dir disk.Dir, name string, st disk.Stat) {
	if st.Size%pageBytes == 0 || wasWrittenSlowly(dir, name, st) || endsWithZeros(dir, name, st) {
		b.suspects[suspectOf(st)] = true
	}
}

// eachUnclaimed visits the files that a pass would examine. The pass reports the files that cannot be read.
func (b *bootCheck) eachUnclaimed(ctx context.Context, visit func(name string, st disk.Stat)) error {
	walk, err := b.root.Walk(nil)
	if err != nil {
		return err
	}
	walk.Skip = func(dir string) bool { return !b.cfg.Enters(dir) }
	return disk.EachOf(walk, func(e disk.Entry) error {
		if st, err := b.root.Stat(e.Name); err == nil && st.Mode.IsRegular() {
			visit(e.Name, st)
		}
		return ctx.Err()
	})
}

// wasWrittenSlowly reports whether the kernel may have written a file back between two writes, at any size.
func wasWrittenSlowly(dir disk.Dir, name string, st disk.Stat) bool {
	id, err := disk.IdentityOf(dir, disk.StoredName(name))
	return err == nil && id.Born != 0 && st.MTime.Sub(time.Unix(0, id.Born)) > maxSingleWrite
}

// endsWithZeros reports whether the size of a file may have reached the disk without the last page.
func endsWithZeros(dir disk.Dir, name string, st disk.Stat) bool {
	f, err := dir.Open(name)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer func() { _ = f.Close() }() // it was only read
	tail := make([]byte, st.Size%pageBytes)
	_, err = f.ReadAt(tail, st.Size-int64(len(tail)))
	return err != nil || !slices.ContainsFunc(tail, func(b byte) bool { return b != 0 })
}
