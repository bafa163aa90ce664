package delivery

import (
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// queue sends what waits for one collector as a member of one cluster. Its files are a
// directory; some of them are in memory, first come first. A collector that is dead, slow or
// full holds up nobody else's.
type queue struct {
	u       *Uploader
	cluster fsm.ClusterName
	id      fsm.CollectorID
	wake    chan struct{} // capacity 1: loop has something to do
	turn    sync.Mutex    // held by loop while it works, and by whoever stops the queue and wakes loop afterwards

	mu         sync.Mutex    // guards all below; held across no I/O
	files      *outbox.Queue // nil before the first file
	running    bool          // loop is there
	tableEntry               // what the table says of the collector
	seen                     // what its answers tell
	memory                   // the files in memory
	traffic                  // the requests under way
	room       int           // files in memory at most
	promised   int           // files that the Pick under way may put here
	loadAt     time.Time     // no load before: the disk failed
	offSince   time.Time     // since when the collector is not in the table
	faults     map[string]error
	vanished   vanished // what the log has not told yet

	failingOver bool     // a request to a stand-in is in flight
	standIns    []*queue // the collectors that were offered files of this queue as stand-ins
}

// paceLeast is what a collector is given at a time of which nothing is known yet.
const paceLeast = 16

func newQueue(u *Uploader, cluster fsm.ClusterName, id fsm.CollectorID) *queue {
	return &queue{
		u: u, cluster: cluster, id: id, wake: make(chan struct{}, 1), room: roomLeast, offSince: time.Now(),
		seen: seen{limit: newLimiter(u.cfg.MaxConn), pace: paceLeast},
	}
}

// name is that of the queue's directory.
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

// runLocked starts the loop. It is not needed before there is a file, or somebody to ask
// whether he is back.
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

// promise counts a file that the Pick under way may put here.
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

// work does all that is due, and returns how long nothing will be; 0 for ever.
func (q *queue) work() time.Duration {
	if !q.turn.TryLock() {
		return 0 // stopped, until resume
	}
	defer q.turn.Unlock()
	begun := time.Now()
	q.ask()
	if q.hasBegun() {
		q.finishAgain()
		q.expire()
		q.load()
		q.start() // first: one file may show that the collector works again
		for q.reassign() && q.u.ctx.Err() == nil {
			q.load()
		}
		q.failOver()
	}
	q.offer()
	return q.next(begun)
}

// offer tells the pool of the collector's cluster that there may be room here.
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

// loadPause is how long the queue is not read again after the disk failed.
const loadPause = time.Second

// pausedRooms is how many times its room a queue may have in memory of files that are tried
// again later.
const pausedRooms = 8

// load brings files into memory when there is room for a good number of them.
func (q *queue) load() {
	now := time.Now()
	q.mu.Lock()
	// Files that wait for a reason of their own leave their room to others, up to a bound.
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

// dropLocked notes that files are not the queue's any more.
func (q *queue) dropLocked(n int) {
	q.total -= n
	signal(q.wake)
}

// next returns how long nothing will be due; 0 for ever. What became due since the work
// began may have been looked at too early.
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

// codeMaxAge is the code of dead letters that waited for too long.
const codeMaxAge = "max-age"

// expire sets aside what waits for longer than it may.
func (q *queue) expire() {
	if q.u.cfg.MaxAge <= 0 {
		return
	}
	now := time.Now()
	q.mu.Lock()
	old := q.cull(func(d *delivery, paused bool) bool {
		// One that could not be set aside waits for the end of its pause.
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
