package outbox

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Item is one file of one queue, as it was at one moment. Its id stands for
// exactly these bytes: when the file changes, Open and Finish answer
// ErrChanged, and Move into the same queue gives what is there now a new id.
type Item struct {
	ID    spool.ID
	Name  string
	Size  int64
	MTime time.Time
	// Since is when the file was claimed, as far as that can be known.
	Since time.Time
	// Fixed says that the file is for its collector alone: others have their own
	// copies, or none. Version 1 did not keep that with a file: see Old.
	Fixed bool
	// Earlier says that an earlier run claimed the file, and may have sent it.
	Earlier bool
	// Note is the holder's. It goes with the file to another queue, but not to the next
	// run, nor along when the file is left on disk for a while.
	Note any

	queue *Queue // that it is in
	body  string // its name in shared/ when other queues may have it too; else ""
	stat  disk.Stat
	// alone says that after the sync of its claim the file had the one name, and
	// nobody had it open for writing. Nobody can open it by its old name any more.
	//
	// It does not say that nobody ever will write. open(2) counts a process as a
	// writer a moment after it found the name. One that found the old name before
	// the rename is seen if that moment was shorter than the sync in between; one
	// that lost the processor for longer is not. Nor is one that has the file open
	// for reading, or as O_PATH, and opens it for writing through /proc/self/fd
	// later: it can do that after the removal as well, so no look before would
	// help. What such a writer wrote before Finish shows there; what it writes
	// later goes with the file.
	alone   bool
	preread *preread // nil but for a small file that was alone
}

func (it Item) key() key { return keyOf(it.ID.Epoch, it.ID.Seq) }

func (it Item) fileName() string { return it.ID.FileName(it.Name) }

func (it Item) waiting() waiting {
	return waiting{key: it.key(), name: it.fileName(), shared: it.Shared(), item: &it, note: it.Note}
}

// Old reports whether version 1 claimed the file. Then Fixed is not known, and the
// owner of the rules sets it by what he knows of the collector.
func (it Item) Old() bool { return it.ID.Seq < firstSeq }

// Shared reports whether others have the file as well, or had.
func (it Item) Shared() bool { return it.body != "" }

// with returns the item with what a look at its file saw.
func (it Item) with(st disk.Stat) Item {
	it.stat, it.Size, it.MTime = st, st.Size, st.MTime
	it.alone, it.preread = false, nil // not known of this look
	return it
}

// isStill reports whether a look at the file saw the same bytes. The ctime is
// left out: our own renames, a chmod and the removal of another link change it,
// and a false alarm would send the file again under a new id.
func (it Item) isStill(st disk.Stat) error {
	was := it.stat
	if was.Ino == st.Ino && was.Dev == st.Dev && was.Size == st.Size && was.MTime.Equal(st.MTime) {
		return nil
	}
	return fmt.Errorf("%s: %w", it.Name, ErrChanged)
}

// place returns the directory and the name of the item's bytes.
func (q *Queue) place(it Item) (disk.Dir, string) {
	if it.body != "" {
		return q.o.shared.Dir, it.body
	}
	return q.dir.Dir, it.fileName()
}

// open opens the item's bytes and looks at them.
func (q *Queue) open(it Item) (disk.File, disk.Stat, error) {
	d, name := q.place(it)
	f, err := d.Open(name)
	if err != nil {
		return nil, disk.Stat{}, err
	}
	return f, f.Opened(), nil
}

// File is the file of an item, open for reading. Read, Seek and Close take one
// goroutine at a time, the rest any number.
type File struct {
	*io.SectionReader
	item Item
	file disk.File // nil: a small one that was read ahead, and is given from text
	text []byte
	// recorded is the digest that was recorded while the file waited, or nil.
	recorded *spool.Digest
	long     bool // the file is counted in the transfers of its queue
}

// Open opens an item's file for reading, never through a symbolic link of
// somebody else's.
//
// Errors: ErrChanged when it is no longer what the item says; fs.ErrNotExist
// when it is gone; spool.ErrNotRegular. Close the File.
func (q *Queue) Open(it Item) (*File, error) {
	if err := q.o.enter(); err != nil {
		return nil, err
	}
	defer q.o.leave()
	recorded, err := q.o.digests().lookup(digestIDOf(q.name, it.key(), it.body), it.MTime)
	if err != nil {
		return nil, fmt.Errorf("read digest record: %w", err)
	}
	if text, ok := it.preread.take(); ok {
		// The bytes were read before this look, and after the one that the item has. Without it a
		// file that somebody wrote to in between would arrive twice, the first time as half of it.
		d, name := q.place(it)
		st, err := d.Stat(name)
		if err == nil {
			err = it.isStill(st)
		}
		if err != nil {
			return nil, err
		}
		return &File{SectionReader: io.NewSectionReader(bytes.NewReader(text), 0, it.Size), item: it, text: text, recorded: recorded}, nil
	}
	f, st, err := q.open(it)
	if err != nil {
		return nil, err
	}
	if err := it.isStill(st); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	long := it.Size >= longTransfer
	if long {
		q.unsealed.transfers.Add(1)
	}
	return &File{SectionReader: io.NewSectionReader(f, 0, it.Size), item: it, file: f, recorded: recorded, long: long}, nil
}

// InMemory returns the bytes of a file that was read ahead. They outlast Close, and nobody may
// change them: other queues have the same.
func (f *File) InMemory() (text []byte, is bool) { return f.text, f.file == nil }

// Close closes the file.
func (f *File) Close() error {
	if f.file == nil {
		return nil
	}
	if f.long {
		f.long = false
		f.item.queue.unsealed.transfers.Add(-1)
	}
	return f.file.Close()
}

// Hops returns the nodes the file has come through, as the inbox kept them
// beside its bytes, or "".
func (f *File) Hops() string {
	if f.file == nil {
		return spool.HopsOf(f.item.preread.tag)
	}
	return spool.HopsOf(f.file.Tag())
}

// Unchanged returns ErrChanged if the file was written to since it was
// opened or claimed. What was read of it before a nil is one version of the file.
func (f *File) Unchanged() error {
	if f.file == nil {
		return nil
	}
	st, err := f.file.Stat()
	if err != nil {
		return err
	}
	return f.item.isStill(st)
}

// look makes the item of a file whose turn it is, and reports whether there is
// one: a file that is not there any more was delivered since its name was read. A marker
// that does not say where its file is is one all the same; who opens it learns why.
func (q *Queue) look(w waiting) (it Item, there bool, err error) {
	if w.item != nil {
		return *w.item, true, nil
	}
	epoch, seq, name, _ := spool.CutFileName(w.name)
	it = Item{ID: spool.ID{Spool: q.o.id, Epoch: epoch, Seq: seq}, Name: name, Since: q.o.ids.claimedAt(epoch, seq),
		Fixed: seq >= firstSeq && seq&fixedBit != 0, Earlier: epoch != q.o.ids.epoch, Note: w.note, queue: q}
	if w.shared {
		it.body, err = q.bodyOf(w.name)
	}
	busy := false
	if err == nil {
		it, busy, err = q.inspect(it)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if it.body != "" {
			if err := q.dropMarker(it); err != nil {
				return it, false, err
			}
		}
		q.forget(it)
		return it, false, nil
	case errors.Is(err, errMarker):
		return it, true, nil
	case err != nil:
		return it, false, err
	case busy:
		// The run that claimed it may have been killed before it looked for a writer, or
		// while it waited for him.
		q.o.holdForWriter(it)
		return it, false, nil
	}
	return it, true, nil
}

// inspect looks at a file that is read from the directory. In Auto and Quiet it looks for a writer,
// too: whoever opened the file by the name that it had in the outbox may still write to it.
func (q *Queue) inspect(it Item) (_ Item, busy bool, err error) {
	if q.o.cfg.Ready.ChecksWriters() && q.kind != deadLetters {
		f, st, err := q.open(it)
		if err == nil {
			defer func() { _ = f.Close() }()
			return q.o.findWriter(f, it.with(st), 1)
		}
	}
	d, at := q.place(it) // one that can't be opened is there, and whoever sends it says why
	st, err := d.Stat(at)
	return it.with(st), false, err
}

// findWriter reports whether a process has a claimed file open for writing. If none has,
// none will, but for what Item.alone says; then a small file is read ahead for its queues.
func (o *Outbox) findWriter(f disk.File, it Item, queues int) (_ Item, busy bool, err error) {
	busy, err = f.Writer()
	if errors.Is(err, disk.ErrNoLease) {
		o.finder.NoteLeases(err)
		return it, false, nil
	}
	if err == nil && !busy && it.stat.Links == 1 {
		it.alone, it.preread = true, o.readAhead(f, it.Size, queues)
	}
	return it, busy, err
}

const (
	// prereadMost is the size in bytes up to which a file is read when its claim is looked at.
	prereadMost = 4 << 10
	// prereadBytes is how much of them is kept at a time for one outbox. Twice that is taken
	// from the system, as the garbage collector works.
	prereadBytes = 3 << 20
)

// preread is what a small file held when its claim was looked at. To send it, it need not
// be opened again: a look at it tells whether it is still the same. It is given out once to
// each queue that the file is in; who asks again reads the file.
type preread struct {
	text atomic.Pointer[[]byte] // nil once all have asked
	tag  string                 // of the file
	left atomic.Int32           // queues that may still ask
	// kept counts the bytes of all prereads of the outbox. What this one takes of them is
	// given back when all have asked, or with the memory when no item has it any more.
	kept      *atomic.Int64
	forgotten runtime.Cleanup
}

// readAhead reads a small file, but never waits for the disk: Pick looks at one file after
// the other, while those who send them read many at a time. It returns nil if the file is
// not in memory, and when anything else is in the way.
func (o *Outbox) readAhead(f disk.File, size int64, queues int) *preread {
	if size > prereadMost || o.counts.preread.Load()+size > prereadBytes {
		return nil
	}
	text := make([]byte, size)
	if size > 0 && !f.ReadCached(text) {
		return nil
	}
	kept := &o.counts.preread
	p := &preread{tag: f.Tag(), kept: kept}
	p.text.Store(&text)
	p.left.Store(int32(queues))
	kept.Add(size)
	p.forgotten = runtime.AddCleanup(p, func(n int64) { kept.Add(-n) }, size)
	return p
}

// take gives the bytes out for one queue.
func (p *preread) take() ([]byte, bool) {
	if p == nil {
		return nil, false
	}
	text, left := p.text.Load(), p.left.Add(-1)
	if text == nil || left < 0 {
		return nil, false
	}
	if left == 0 {
		p.text.Store(nil)
		p.forgotten.Stop()
		p.kept.Add(-int64(len(*text)))
	}
	return *text, true
}
