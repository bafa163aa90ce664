package delivery

import (
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// queue sends the files for one collector in one cluster. The files are in a directory, and the
// oldest are also loaded into memory. A dead, slow or full collector delays only its own queue.
type queue struct {
	u       *Uploader
	cluster fsm.ClusterName
	id      fsm.CollectorID
	wake    chan struct{} // capacity 1: loop has something to do
	turn    sync.Mutex    // held by loop while it works; other holders must wake loop afterwards

	mu         sync.Mutex    // guards the fields below; never held across I/O
	files      *outbox.Queue // nil before the first file
	running    bool          // loop has been started
	tableEntry               // the collector's entry in the table
	seen                     // state learned from responses
	memory                   // the files in memory
	traffic                  // the requests in flight
	room       int           // maximum number of files in memory
	promised   int           // files that the running Pick may add
	loadAt     time.Time     // earliest time of the next load after a disk error
	offSince   time.Time     // when the collector left the table
	faults     map[string]error
	vanished   vanished // vanished files that are not logged yet

	failingOver bool     // a request to a stand-in is in flight
	standIns    []*queue // the collectors that were offered files of this queue as stand-ins
}

// paceLeast is the initial and minimum pace, in files.
const paceLeast = 16

func newQueue(u *Uploader, cluster fsm.ClusterName, id fsm.CollectorID) *queue {
	return &queue{
		u: u, cluster: cluster, id: id, wake: make(chan struct{}, 1), room: roomLeast, offSince: time.Now(),
		seen: seen{limit: newLimiter(u.cfg.MaxConn), pace: paceLeast},
	}
}

// name returns the name of the queue's directory.
func (q *queue) name() string { return outbox.QueueName(string(q.cluster), string(q.id)) }

// begin starts to empty the queue's directory.
func (q *queue) begin(files *outbox.Queue) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.files == nil {
		q.files = files
		q.runLocked()
		signal(q.wake)
	}
}

// runLocked starts the loop. The loop is not needed until there is a file to send or a collector to
// probe.
func (q *queue) runLocked() {
	if !q.running && q.u.ctx.Err() == nil {
		q.running = true
		q.u.wg.Go(q.loop)
	}
}

func (q *queue) hasBegun() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.files != nil
}

func (q *queue) setLimits(room int, p Pause) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.room, q.paused = room, p
	signal(q.wake)
}

// promise counts a file that the running Pick may add to this queue.
func (q *queue) promise() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.promised++
}

func (q *queue) pickEnded() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.promised = 0
}

// loop keeps the queue moving until the uploader ends. It sleeps while nothing is due.
func (q *queue) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var files <-chan struct{}
		if q.hasBegun() {
			files = q.files.Wake()
		}
		select {
		case <-q.u.ctx.Done():
			return
		case <-q.wake:
		case <-files:
		case <-timer.C:
		}
		timer.Stop()
		if next := q.work(); next > 0 {
			timer.Reset(next)
		}
	}
}

// work does everything that is due. It returns the time until more work is due, or 0 if none is
// scheduled.
func (q *queue) work() time.Duration {
	if !q.turn.TryLock() {
		return 0 // suspended; the holder of turn wakes the loop
	}
	defer q.turn.Unlock()
	begun := time.Now()
	q.ask()
	if q.hasBegun() {
		q.finishAgain()
		q.expire()
		q.load()
		q.start() // before reassign: one file may show that the collector has recovered
		for q.reassign() && q.u.ctx.Err() == nil {
			q.load()
		}
		q.failOver()
	}
	q.offer()
	return q.next(begun)
}

// offer wakes the cluster's pool if this queue may have capacity.
func (q *queue) offer() {
	q.mu.Lock()
	may := q.listed && (q.breaker.open() || q.spareLocked() > 0)
	q.mu.Unlock()
	if !may {
		return
	}
	q.u.mu.Lock()
	defer q.u.mu.Unlock()
	if p := q.u.pools[q.cluster]; p != nil && !p.files.Empty() {
		signal(p.wake)
	}
}

// loadPause is the delay before the queue is read again after a disk error.
const loadPause = time.Second

// pausedRooms limits the files in their own backoff that do not count against room, as a multiple of
// room.
const pausedRooms = 8

// load reads files into memory once enough capacity is free to make a read worthwhile.
func (q *queue) load() {
	now := time.Now()
	q.mu.Lock()
	// Files in their own backoff do not count against room, up to a limit.
	used := q.total - min(len(q.pauses), pausedRooms*q.room)
	n, copies := q.room-used, routing.IsAll(q.mode)
	if q.u.closing.Load() || now.Before(q.loadAt) || used > max(q.room/2, q.room-2*batchFiles) {
		n = 0
	}
	q.mu.Unlock()
	if n <= 0 {
		return
	}
	items, err := q.files.Take(q.u.ctx, n)
	q.noteFault("queue can't be read", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		q.loadAt = now.Add(loadPause)
	}
	for _, it := range items {
		if it.Old() {
			it.Fixed = copies
		}
		q.total++
		q.push(newDelivery(it, now))
	}
}

// dropLocked records that n files have left the queue.
func (q *queue) dropLocked(n int) {
	q.total -= n
	signal(q.wake)
}

// next returns the time until more work is due, or 0 if none is scheduled. Deadlines after begun
// count even if they have passed, because work may have checked them too early.
func (q *queue) next(begun time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.u.closing.Load() {
		return 0
	}
	now := time.Now()
	var at time.Time
	sooner := func(t time.Time) {
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	if len(q.pauses) > 0 {
		sooner(q.pauses[0].until)
	}
	if len(q.unfinished) > 0 {
		sooner(q.finishAt)
	}
	if q.loadAt.After(begun) {
		sooner(q.loadAt)
	}
	if q.breaker.open() && q.requests() == 0 && !q.asking && q.wantedLocked() && q.breaker.until.After(begun) {
		sooner(q.breaker.until)
	}
	if first := q.firstMovableLocked(); !first.IsZero() {
		sooner(first)
	}
	if q.u.cfg.MaxAge > 0 && q.total > 0 {
		sooner(now.Add(max(time.Second, q.u.cfg.MaxAge/8)))
	}
	if at.IsZero() {
		return 0
	}
	return max(at.Sub(now), time.Millisecond)
}

// codeMaxAge is the code of dead letters that exceeded MaxAge.
const codeMaxAge = "max-age"

// expire turns files older than MaxAge into dead letters.
func (q *queue) expire() {
	if q.u.cfg.MaxAge <= 0 {
		return
	}
	now := time.Now()
	q.mu.Lock()
	old := q.cull(func(d *delivery, paused bool) bool {
		// A file that could not be made a dead letter waits for its backoff to end.
		return now.Sub(d.item.Since) >= q.u.cfg.MaxAge && (!paused || d.code != codeMaxAge)
	})
	q.mu.Unlock()
	for _, d := range old {
		if d.code == codeMaxAge {
			continue
		}
		last := d.why
		if last == "" {
			last = "not tried"
		}
		d.code, d.why = codeMaxAge, "older than max_age ("+q.u.cfg.MaxAge.String()+"); last: "+last
	}
	q.setAside(old)
}
