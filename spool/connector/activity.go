package connector

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ActivityName is the name of the file with the Activity in a connector's directory.
const ActivityName = "activity"

const (
	// activityInterval is the interval at which a changed Activity is written. It is far below StuckAfter.
	activityInterval = time.Minute
	// maxTaskNameBytes keeps an Activity within ReportBytes, even if JSON escapes every byte of the name.
	maxTaskNameBytes = 1024
)

// Activity describes the work that a running connector has begun and not finished. The node rates it with StatusByAge.
// It holds times instead of a verdict, so it also ages if the connector is frozen or its disk hangs.
type Activity struct {
	Started time.Time `json:"started"` // when the process began to report; never zero in a report
	Tasks   int       `json:"tasks"`
	// Oldest is the name of the task that has gone longest without progress, and Since is its last progress. Since is in the
	// future while the task waits on purpose, and zero without tasks.
	Oldest string    `json:"oldest,omitempty"`
	Since  time.Time `json:"since,omitzero"`
	// CaughtUp is when the connector last became idle, or zero.
	CaughtUp time.Time `json:"caught_up,omitzero"`
}

// ReadActivity returns the Activity of the process that holds a directory. It is zero if there is no such process.
func ReadActivity(dir disk.Dir) (Activity, error) {
	a, ok, err := ReadReport[Activity](dir, ActivityName)
	if !ok && err == nil { // it may have been overwritten during the read
		a, ok, err = ReadReport[Activity](dir, ActivityName)
	}
	if !ok {
		return Activity{}, err
	}
	if isRunning, err := IsRunning(dir); !isRunning {
		return Activity{}, err
	}
	return a, nil
}

// Tracker keeps the Activity of a connector up to date. A busy connector writes it at most twice a minute, and an idle
// one never. It is safe for concurrent use.
type Tracker struct {
	dir     disk.Dir
	started time.Time
	stop    context.CancelFunc
	done    chan struct{}

	mu         sync.Mutex // guards what follows, and is held while the file is written
	tasks      map[*Task]bool
	caughtUp   time.Time
	isCaughtUp bool     // no task has begun since caughtUp
	written    Activity // the content of the file
}

// Track starts to report the Activity in a directory that the caller has locked. An error means that the first write failed.
// The Tracker works even then, and repeats the write every minute. The caller must close it before it unlocks the directory.
func Track(dir disk.Dir) (*Tracker, error) {
	ctx, stop := context.WithCancel(context.Background())
	t := &Tracker{dir: dir, started: time.Now(), stop: stop, done: make(chan struct{}), tasks: map[*Task]bool{}}
	err := t.writeLocked() // no other goroutine has t yet
	go t.writeLoop(ctx)    // Close waits for it
	return t, err
}

// Begin adds a task, which the caller must end. Its age counts from the end of the given allowance.
func (t *Tracker) Begin(name string, allowance time.Duration) *Task {
	task := &Task{tracker: t, name: name}
	task.WaitUntil(time.Now().Add(allowance))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tasks[task] = true
	t.isCaughtUp = false
	if t.written.Tasks == 0 { // the process could freeze before the next interval
		_ = t.writeLocked() // writeLoop repeats it
	}
	return task
}

// CatchUp records that the connector has no task and has found no further work.
func (t *Tracker) CatchUp() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isCaughtUp {
		t.caughtUp = time.Now()
		t.isCaughtUp = true
	}
}

// Close stops the reports and removes the file.
func (t *Tracker) Close() {
	t.stop()
	<-t.done
	_ = safepath.Remove(filepath.Join(t.dir.Path(), ActivityName)) // the node ignores it once the directory is unlocked
}

func (t *Tracker) writeLoop(ctx context.Context) {
	defer close(t.done)
	tick := time.NewTicker(activityInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			t.mu.Lock()
			_ = t.writeLocked() // the next tick repeats it, and the node reports an outdated task
			t.mu.Unlock()
		}
	}
}

// writeLocked writes the Activity if it has changed.
func (t *Tracker) writeLocked() error {
	a := Activity{Started: t.started, Tasks: len(t.tasks), CaughtUp: t.caughtUp}
	for task := range t.tasks {
		if since := time.Unix(0, task.since.Load()); a.Since.IsZero() || since.Before(a.Since) {
			a.Oldest = Truncate(task.name, maxTaskNameBytes)
			a.Since = since
		}
	}
	if a == t.written {
		return nil
	}
	err := WriteReport(t.dir, ActivityName, a)
	if err == nil {
		t.written = a
	}
	return err
}

// Task is a piece of work that a Tracker reports. It is safe for concurrent use. A nil Task reports nothing.
type Task struct {
	tracker *Tracker
	name    string
	since   atomic.Int64 // in Unix nanoseconds
}

// Advance records progress.
func (t *Task) Advance() { t.WaitUntil(time.Now()) }

// WaitUntil records that the task makes no progress before the given time, on purpose.
func (t *Task) WaitUntil(end time.Time) {
	if t != nil {
		t.since.Store(end.UnixNano())
	}
}

// End removes the task.
func (t *Task) End() {
	if t == nil {
		return
	}
	t.tracker.mu.Lock()
	defer t.tracker.mu.Unlock()
	delete(t.tracker.tasks, t)
}

// StuckAfter is how long a failure that could be temporary may last. After that the node reports it as
// stuck, so that webhooks announce it.
const StuckAfter = 15 * time.Minute

// IsOverdue reports whether something that began at the given time has lasted for StuckAfter.
func IsOverdue(since time.Time) bool { return !since.IsZero() && time.Since(since) >= StuckAfter }

// StatusByAge rates work that a connector has seen and not finished, whatever the cause. since is its last progress, or
// zero if there is no such work. Slow work is normal, so the status is ok for StuckAfter. The work then counts as a
// failure that could be temporary: it is waiting for another StuckAfter, and then stuck.
func StatusByAge(since time.Time) spool.Status {
	switch {
	case !IsOverdue(since):
		return spool.StatusOK
	case !IsOverdue(since.Add(StuckAfter)):
		return spool.StatusWaiting
	}
	return spool.StatusStuck
}

// ConditionByAge returns a condition with the status of StatusByAge.
func ConditionByAge[R, M message.Source](code spool.Code, since time.Time, reason R, remedy M) spool.Condition {
	c := spool.Waiting(code, reason, remedy)
	c.Status = StatusByAge(since)
	c.Since = since
	return c
}
