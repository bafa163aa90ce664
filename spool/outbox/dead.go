package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A dead letter is stored in dead/<queue>/ under the name that it had in its queue. Its reason is
// stored beside it as <epoch>.<seq>-why.<name>, which cannot be the name of a queued file.

// Reason records why a file became a dead letter. It is stored beside the file as JSON.
type Reason struct {
	// Code is a short, stable identifier. Reason is the human-readable explanation.
	Code      string `json:"code"`
	Reason    string `json:"reason"`
	Cluster   string `json:"cluster,omitempty"`
	Collector string `json:"collector,omitempty"` // the collector that reported the failure
	// Delivered lists the collectors that have the file, and Pending the collectors that a retry is for.
	// Only a dead letter from format version 1 has Delivered. A file in a collector's queue is for that collector only.
	Delivered []string  `json:"delivered,omitempty"`
	Pending   []string  `json:"owed,omitempty"`
	Attempts  int       `json:"attempts"`
	At        time.Time `json:"at"` // UTC
	// InDoubt reports that a collector may have published the file, so a retry can duplicate it.
	InDoubt bool `json:"in_doubt,omitempty"`
	// Obstacle is the file or directory that the inbox could not write to; see [spool.UnwritableError].
	Obstacle string `json:"obstacle,omitempty"`
	// FirstClaim is the id from which the age of a moved file counts, as <epoch>.<seq>. DeadLetter sets it.
	FirstClaim string `json:"first_claim,omitempty"`
}

// Dead is a dead letter.
type Dead struct {
	ID    spool.ID
	Name  string
	Queue string
	Size  int64
	// Reason contains only an error text if the reason file cannot be read.
	Reason Reason

	item Item
}

// DeadLetter turns items that the caller owns into dead letters, with one reason each. They are not
// sent again until they are retried. No file is deleted. The steps are:
//
//	B1 durably write the reasons     a crash leaves orphaned reasons, removed later
//	B2 rename the files into dead/   a crash leaves each file queued or dead
//	B3 sync dead/<queue>, then the queue
//
// A reason without a time gets the current time. The caller still owns the returned items. If B3
// fails, the files are dead letters nevertheless, and the outbox retries the sync.
func (q *Queue) DeadLetter(ctx context.Context, items []Item, reasons []Reason) ([]Item, error) {
	if err := q.o.calls.enter(); err != nil {
		return items, err
	}
	defer q.o.calls.leave()
	if err := ctx.Err(); err != nil {
		return items, err
	}
	to, err := q.o.dead.dirs.open(q.name, true)
	if err != nil {
		return items, fmt.Errorf("open dead letter directory: %w", err)
	}
	q.o.dead.setAsideMu.RLock()
	defer q.o.dead.setAsideMu.RUnlock()
	for i := range reasons {
		if reasons[i].At.IsZero() {
			reasons[i].At = time.Now()
		}
	}
	for i, it := range items {
		reasons[i].FirstClaim = ""
		if claimed := q.o.origins.of(q.name, it.key()).claimed; claimed != it.key() {
			reasons[i].FirstClaim = claimed.String()
		}
	}
	if err := writeReasons(to.dir, items, reasons); err != nil {
		return items, fmt.Errorf("write dead letter reasons: %w", err)
	}
	disk.Crash(disk.PointDeadReason)
	m := &move{source: q, target: to}
	var left []Item
	var errs []error
	for _, it := range items {
		err := q.dir.Rename(it.fileName(), to.dir.Dir, it.fileName())
		switch {
		case err == nil:
			m.before = append(m.before, it)
			m.after = append(m.after, it)
		case errors.Is(err, fs.ErrNotExist):
			q.forgetVanished(it)
			errs = append(errs, disk.RemoveIfExists(to.dir, reasonName(it.ID, it.Name)))
		default:
			left = append(left, it)
			errs = append(errs, err)
		}
	}
	disk.Crash(disk.PointDeadMoved)
	return left, errors.Join(append(errs, q.o.mover.sync(m))...)
}

// reasonName is the name of the reason beside a dead letter.
func reasonName(id spool.ID, name string) string {
	return strings.TrimSuffix(id.FileName(""), ".") + reasonInfix + spool.FlatName(name)
}

const reasonInfix = "-why."

// writeReasons writes the reasons concurrently, because each needs a sync.
func writeReasons(d disk.Dir, items []Item, reasons []Reason) error {
	errs := make([]error, len(items))
	slots := make(chan struct{}, 32)
	var wg sync.WaitGroup
	for i, it := range items {
		reasons[i].At = reasons[i].At.UTC()
		text, err := json.MarshalIndent(reasons[i], "", "  ")
		if err != nil {
			return err
		}
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = writeSyncedFile(d, reasonName(it.ID, it.Name), append(text, '\n'))
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// readReason reads the reason of a dead letter in d. If that fails, the result has only an error text.
func readReason(d disk.Dir, it Item) Reason {
	const failure = "cannot read the reason file: "
	text, err := disk.ReadSmall(d, reasonName(it.ID, it.Name), 1<<20)
	if err != nil {
		return Reason{Reason: failure + err.Error()}
	}
	var r Reason
	if err := json.Unmarshal(text, &r); err != nil {
		return Reason{Reason: failure + err.Error()}
	}
	return r
}

// writeSyncedFile writes a small file and syncs its content. The name is durable after the next sync of
// the directory.
func writeSyncedFile(d disk.Dir, name string, text []byte) error {
	if err := disk.RemoveIfExists(d, name); err != nil {
		return err
	}
	f, err := d.Create(name, 0o640)
	if err != nil {
		return err
	}
	if _, err := f.Write(text); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}

// removeReasons removes the reasons of former dead letters. Their move or removal must be durable
// first, so that no dead letter loses its reason. The next Open removes any reason that remains.
func (q *Queue) removeReasons(items []Item) {
	for _, it := range items {
		if err := disk.RemoveIfExists(q.dir, reasonName(it.ID, it.Name)); err != nil {
			q.o.log.Warn("cannot remove the reason file of a former dead letter", "item", it.ID, "name", it.Name, "err", err)
		}
	}
}

// Trial is the retry of one dead letter that tests whether its obstacle still exists. The file also counts as a dead
// letter until the trial ends, and [Queue.UndoTrial] restores its id and reason. A failed trial therefore changes neither
// the counts nor the list of dead letters. A trial is not stored: after a restart, its file is an ordinary queued file.
type Trial struct {
	Dead
	Note any // the argument of BeginTrial

	hasEnded atomic.Bool
}

// HasEnded reports whether the file has a receipt, is a dead letter again, or has left its queue in another way than
// through a move.
func (t *Trial) HasEnded() bool { return t.hasEnded.Load() }

// Trial returns the trial of a queued file, or nil. It never waits for the disk.
func (it Item) Trial() *Trial {
	if it.queue == nil {
		return nil
	}
	return it.queue.o.dead.trials.of(it)
}

// BeginTrial moves a result of TrialCandidates to its queue, and the caller owns the returned item. The trial is nil if
// the dead letter no longer exists, or after an error.
func (dl *DeadLetters) BeginTrial(ctx context.Context, d Dead, note any) (*Trial, Item, error) {
	if err := dl.calls.enter(); err != nil {
		return nil, Item{}, err
	}
	defer dl.calls.leave()
	dl.changeMu.Lock()
	defer dl.changeMu.Unlock()
	to, err := dl.queues.get(d.Queue)
	if err != nil {
		return nil, Item{}, err
	}
	from := d.item.queue
	it, exists, err := from.loadItem(queueEntry{fileKey: d.item.key(), name: d.item.fileName(), shared: d.item.Shared()})
	if !exists {
		dl.candidates.invalidate(d.Queue)
		return nil, Item{}, err
	}
	d.item = it
	d.Reason.InDoubt = readReason(from.dir, it).InDoubt || d.Reason.InDoubt // an earlier trial may have set it
	t := &Trial{Dead: d, Note: note}
	moved, err := dl.requeue(ctx, []Dead{d}, &move{source: from, target: to, trial: t})
	if len(moved) == 0 {
		return nil, Item{}, err
	}
	return t, moved[0], err
}

// UndoTrial is DeadLetter for the file of a trial. The file becomes the dead letter that it was before. isKept reports
// that the caller still owns the item.
func (q *Queue) UndoTrial(t *Trial, it Item, inDoubt bool) (isKept bool, err error) {
	if err := q.o.calls.enter(); err != nil {
		return true, err
	}
	defer q.o.calls.leave()
	m := &move{source: q, target: t.item.queue, trial: t, before: []Item{it}, after: []Item{t.item}}
	why := t.Reason
	why.InDoubt = why.InDoubt || inDoubt
	if err := writeReasons(m.target.dir, m.after, []Reason{why}); err != nil {
		return true, fmt.Errorf("write dead letter reason: %w", err)
	}
	if err := q.o.mover.rename(m, it, t.item); err != nil {
		m.target.removeReasons(m.after)
		return true, err
	}
	return false, q.o.mover.sync(m)
}

// endTrial is called for each file that no longer waits in its queue. It never waits for the disk.
func (q *Queue) endTrial(it Item) {
	t := q.o.dead.trials.take(it)
	if t == nil {
		return
	}
	q.o.dead.countObstructed(t.Queue, t.Reason, t.Size, -1)
	q.o.dead.addCount(t.Queue, -1)
	q.o.cfg.Observer.LeftDeadLetters(t.Name)
	t.hasEnded.Store(true)
}

// trialSet has the running trials, by the present id of their files. It is safe for concurrent use.
type trialSet struct {
	mu    sync.Mutex
	byKey map[fileKey]*Trial
}

func (s *trialSet) of(it Item) *Trial {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[it.key()]
}

func (s *trialSet) take(it Item) *Trial {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.byKey[it.key()]
	delete(s.byKey, it.key())
	return t
}

// follow applies a durable move.
func (s *trialSet) follow(m *move) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil {
		s.byKey = map[fileKey]*Trial{}
	}
	isBetweenQueues := m.target != m.source && m.target.kind != deadLetters
	for i, it := range m.before {
		switch running := s.byKey[it.key()]; {
		case m.undoesTrial():
			delete(s.byKey, it.key())
		case m.trial != nil:
			s.byKey[m.after[i].key()] = m.trial
		case running != nil && isBetweenQueues:
			delete(s.byKey, it.key())
			s.byKey[m.after[i].key()] = running
		}
	}
}

// letters returns the dead letters of a queue that have a running trial.
func (s *trialSet) letters(queue string) (all []Dead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.byKey {
		if t.Queue == queue {
			all = append(all, t.Dead)
		}
	}
	return all
}

func (m *move) undoesTrial() bool { return m.trial != nil && m.target.kind == deadLetters }
