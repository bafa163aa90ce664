package outbox

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Queue is what waits for one collector, or for whoever of a cluster takes it: one
// directory. It has a bounded number of files in memory, first come first; the
// rest is on disk only, and is read when it is its turn.
//
// A file is handed out by Take, or by Move into this queue, to one holder. It
// stays the holder's until Finish, Return, Move or SetAside. All methods are safe for
// concurrent use, with different items.
type Queue struct {
	o    *Outbox
	name string
	dir  syncedDir
	kind queueKind
	wake chan struct{}

	// reads is held by whoever reads the directory or takes files from memory, so
	// that files leave in their order. It is taken before mu.
	reads   sync.Mutex
	reading *reading // guarded by reads; nil between readings

	mu   sync.Mutex
	next []waiting    // guarded by mu, like all below: in memory, first come first
	out  map[key]bool // handed out, or held for its writer; true: shared
	// coming are ids of earlier runs under which files are being put here. Whoever reads
	// the directory passes over them. Those of this run are known by their height.
	coming map[key]struct{}
	// left counts the files that are on disk only. It may be too high, never too
	// low: the next reading puts it right.
	left left
	// above are those of left whose ids may be above one that is on its way. A
	// reading passes over such ids, so it must know which were there before it.
	above []key
	newer *left // counts what came since the reading under way began; nil between readings
	// known says that the directory was read to its end once.
	known    bool
	unsealed unsealedFiles
}

// queueKind says what a directory has whose files are handed out like those of a queue.
type queueKind uint8

const (
	live        queueKind = iota
	deadLetters           // nobody is sent them
	oldClaims             // of version 1, which wait to be put into queues
)

// waiting is a file in memory that nobody holds.
type waiting struct {
	key
	name   string // on disk
	shared bool
	item   *Item // what is known of it since its claim; nil: to be looked at
	note   any   // the item's Note, which survives when item is dropped
}

// waitingOf makes one of an entry of a queue's directory; false when that is none of ours.
func waitingOf(e disk.Entry) (waiting, bool) {
	epoch, seq, _, ok := spool.CutFileName(e.Name)
	return waiting{key: keyOf(epoch, seq), name: e.Name, shared: isMarker(e)}, ok && (isMarker(e) || e.Type.IsRegular())
}

// left is what a queue knows of its files that are on disk only.
type left struct {
	files, shared int
	old, now      uint64 // no id of an earlier run or of this one is lower; 0: there is none
}

// add counts one more file.
func (l *left) add(k key, shared, now bool) {
	l.files++
	if shared {
		l.shared++
	}
	low := &l.old
	if now {
		low = &l.now
	}
	if *low == 0 || k.seq < *low {
		*low = k.seq
	}
}

// before reports whether some of the files may have waited longer than another.
func (l *left) before(k key, now bool) bool {
	if now {
		return l.old > 0 || l.now > 0 && l.now < k.seq
	}
	return l.old > 0 && l.old < k.seq
}

// ident is the rule for ids of collectors and names of clusters, which name directories here.
var ident = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]{0,99}$`)

// QueueName is the name of the queue of files that a collector gets as one of a cluster.
// Without a collector it is that of files for whichever member of the cluster takes them.
func QueueName(cluster, collector string) string { return cluster + "@" + collector }

// CutQueueName takes the name of a queue apart.
func CutQueueName(name string) (cluster, collector string, ok bool) {
	cluster, collector, ok = strings.Cut(name, "@")
	return cluster, collector, ok && ident.MatchString(cluster) && (collector == "" || ident.MatchString(collector))
}

// Queue returns a queue and makes it if it is not there. Its directory is durable.
func (o *Outbox) Queue(name string) (*Queue, error) {
	if err := o.enter(); err != nil {
		return nil, err
	}
	defer o.leave()
	return o.queue(name)
}

// Queues returns the queues that there are, in no order.
func (o *Outbox) Queues() []*Queue {
	o.mu.Lock()
	defer o.mu.Unlock()
	qs := make([]*Queue, 0, len(o.queues))
	for _, q := range o.queues {
		qs = append(qs, q)
	}
	return qs
}

func (o *Outbox) queue(name string) (*Queue, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if q := o.queues[name]; q != nil {
		return q, nil
	}
	if _, _, ok := CutQueueName(name); !ok {
		return nil, fmt.Errorf("%w: %q", ErrQueueName, name)
	}
	var d disk.Dir
	err := o.reserve.with(func() (err error) {
		d, err = o.queuesDir.Sub(name, true)
		return err
	})
	if err != nil {
		return nil, err
	}
	// A file in a directory that a power cut takes back would be lost with it.
	if err := o.queuesDir.Sync(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	q := o.addQueueLocked(name, d)
	q.known, q.unsealed.scan = true, nil // a new directory is empty
	return q, nil
}

func (o *Outbox) addQueueLocked(name string, d disk.Dir) *Queue {
	q := o.newQueue(name, d, live)
	o.queues[name] = q
	o.counts.queues.Store(int64(len(o.queues)))
	return q
}

func (o *Outbox) newQueue(name string, d disk.Dir, kind queueKind) *Queue {
	q := &Queue{o: o, name: name, dir: newSyncedDir(d), kind: kind, wake: make(chan struct{}, 1), out: map[key]bool{}}
	q.unsealed.scan = &scanRequest{since: time.Now()} // an earlier run may have left unsealed files
	return q
}

func (q *Queue) close() error {
	if q.reading != nil {
		return errors.Join(q.reading.list.Close(), q.dir.Close())
	}
	return q.dir.Close()
}

// share is how much of a limit a queue may use: the more queues there are, the less, but
// an eighth in any case.
func (o *Outbox) share(limit int) int {
	return max(1, limit/int(min(8, max(1, o.counts.queues.Load()))))
}

// Name is that of the queue's directory.
func (q *Queue) Name() string { return q.name }

// Wake returns a channel of capacity one. A value says that there are files in the
// queue that nobody holds and that were not there before.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

func (q *Queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// add puts a file into the queue that was claimed or moved there. Its id is still
// on its way. Seen says that the item has what a look at the file saw.
func (q *Queue) add(it Item, seen bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.coming, it.key())
	delete(q.out, it.key()) // what was left of an earlier try was looked at
	w := it.waiting()
	if !seen {
		w.item = nil
	}
	q.placeLocked(w)
	q.trackLocked(unsealedFile{w.key, w.name, it.body, it.Since})
	q.signal()
}

// expect notes that a file of an earlier run is being put into the directory.
func (q *Queue) expect(it Item) {
	if it.ID.Epoch == q.o.ids.epoch {
		return
	}
	q.o.removing.Lock() // nobody is removing what looks like a marker without a body
	defer q.o.removing.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.coming == nil {
		q.coming = map[key]struct{}{}
	}
	q.coming[it.key()] = struct{}{}
}

// unexpect undoes expect.
func (q *Queue) unexpect(it Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.coming, it.key())
}

func (q *Queue) expects(k key) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, is := q.coming[k]
	return is
}

// placeLocked puts a file in its place in memory, which mostly is the last, and only once. It
// is left on disk while others may wait before it there. When memory is full, the last file
// there is.
func (q *Queue) placeLocked(w waiting) {
	now := w.epoch == q.o.ids.epoch
	if !q.known && now || q.left.before(w.key, now) {
		q.leaveLocked(w.key, w.shared)
		return
	}
	q.insertLocked(w)
	if last := len(q.next) - 1; last >= q.o.share(q.o.cfg.Limits.Names) {
		q.leaveLocked(q.next[last].key, q.next[last].shared)
		q.next[last] = waiting{}
		q.next = q.next[:last]
	}
}

func (q *Queue) insertLocked(w waiting) {
	i := len(q.next)
	for i > 0 && q.o.ids.before(w.key, q.next[i-1].key) {
		i--
	}
	if i > 0 && q.next[i-1].key == w.key {
		return
	}
	if len(q.next) >= q.o.share(q.o.cfg.Limits.Items) {
		w.item = nil // looked at again when it is its turn
	}
	q.next = slices.Insert(q.next, i, w)
}

// leaveLocked leaves a file to the next reading.
func (q *Queue) leaveLocked(k key, shared bool) {
	now := k.epoch == q.o.ids.epoch
	q.left.add(k, shared, now)
	if q.newer != nil {
		q.newer.add(k, shared, now)
	}
	if !now {
		return
	}
	if len(q.above) == cap(q.above) { // before it grows
		q.above = q.aboveLocked(q.o.ids.settled())
	}
	q.above = append(q.above, k)
}

// aboveLocked returns those of above that are higher than an id.
func (q *Queue) aboveLocked(upTo uint64) []key {
	return slices.DeleteFunc(q.above, func(k key) bool { return k.seq <= upTo })
}

// hold notes a file that is in the directory and that its claim still holds.
func (q *Queue) hold(it Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.out[it.key()] = it.Shared()
	q.trackLocked(it.unsealed())
}

// forget notes that files are in the directory no more, durably.
func (q *Queue) forget(items ...Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range items {
		delete(q.out, it.key())
		delete(q.unsealed.files, it.key())
	}
	if len(items) > 0 {
		q.unsealed.progress = time.Now()
		q.unsealed.drain.add(len(items), q.unsealed.progress)
	}
}

// Return gives files back that were not sent, or not taken. They keep their places.
func (q *Queue) Return(items ...Item) {
	ws := make([]waiting, len(items))
	for i, it := range items {
		ws[i] = it.waiting()
	}
	q.putBack(ws)
	q.signal()
}

func (q *Queue) putBack(ws []waiting) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range ws {
		if _, isOut := q.out[w.key]; isOut {
			delete(q.out, w.key)
			q.placeLocked(w)
		}
	}
}

// Take hands out up to n files, first come first. It returns none when there are
// none. Errors are those of the disk; files that come with one are handed out all
// the same, and those that could not be looked at keep their places.
func (q *Queue) Take(ctx context.Context, n int) (items []Item, err error) {
	if err := q.o.enter(); err != nil {
		return nil, err
	}
	defer q.o.leave()
	q.reads.Lock()
	defer q.reads.Unlock()
	var unseen []waiting
	defer func() { q.putBack(unseen) }()
	var errs []error
	for len(items) < n {
		if err := ctx.Err(); err != nil {
			return items, errors.Join(append(errs, err)...)
		}
		ws := q.pop(n - len(items))
		if len(ws) == 0 {
			more, err := q.readOn(ctx)
			if err != nil || !more {
				return items, errors.Join(append(errs, err)...)
			}
			continue
		}
		items = slices.Grow(items, len(ws))
		for _, w := range ws {
			it, there, err := q.look(w)
			switch {
			case err != nil:
				unseen, errs = append(unseen, w), append(errs, err)
			case there:
				items = append(items, it)
			}
		}
	}
	return items, errors.Join(errs...)
}

// pop hands out what is in memory.
func (q *Queue) pop(n int) []waiting {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = min(n, len(q.next))
	ws := slices.Clone(q.next[:n])
	clear(q.next[:n])
	if q.next = q.next[n:]; len(q.next) == 0 {
		q.next = nil // gives the array back
	}
	for _, w := range ws {
		q.out[w.key] = w.shared
	}
	return ws
}

// Depth tells how a queue stands.
type Depth struct {
	Files int
	// AtLeast says that there may be more: the directory was not read to its end yet.
	AtLeast bool
	Shared  int       // of Files: others have them as well, or once did
	Oldest  time.Time // since when the first of them waits; zero when there is none
}

// Depth never waits for the disk.
func (q *Queue) Depth() Depth {
	q.mu.Lock()
	defer q.mu.Unlock()
	d := Depth{Files: q.lenLocked(), AtLeast: !q.known, Shared: q.left.shared}
	first, any := key{}, false
	count := func(k key, shared bool) {
		if shared {
			d.Shared++
		}
		if !any || q.o.ids.before(k, first) {
			first, any = k, true
		}
	}
	for k, shared := range q.out {
		count(k, shared)
	}
	for _, w := range q.next {
		count(w.key, w.shared)
	}
	if any {
		d.Oldest = q.o.ids.claimedAt(first.epoch, first.seq)
	}
	return d
}

// Count is Depth after the directory was read to its end, if it never was. The caller must
// not keep anybody from taking files for long with it.
func (q *Queue) Count(ctx context.Context) (Depth, error) {
	if err := q.o.enter(); err != nil {
		return Depth{}, err
	}
	defer q.o.leave()
	q.reads.Lock()
	defer q.reads.Unlock()
	for q.Depth().AtLeast {
		if _, err := q.readOn(ctx); err != nil {
			return q.Depth(), err
		}
	}
	return q.Depth(), nil
}

// Empty reports whether there is surely no file in the queue. It never waits for the disk.
func (q *Queue) Empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.known && q.lenLocked() == 0
}

// Len returns the number of files in the queue, as far as it is known.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lenLocked()
}

func (q *Queue) lenLocked() int { return len(q.out) + len(q.next) + q.left.files }
