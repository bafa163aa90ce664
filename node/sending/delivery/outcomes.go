package delivery

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// outcomeCounter counts by cluster, so that its size does not depend on the collectors. It is safe for concurrent use.
type outcomeCounter struct {
	mu        sync.Mutex
	byCluster map[string]spool.Outcomes
}

// count counts the new states of a holder's files.
func (c *outcomeCounter) count(h *holder, changes []stateChange, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.byCluster[string(h.to.cluster)]
	for _, change := range changes {
		switch change.to.State {
		case spool.ProcessingDone:
			sum.Processed++
			sum.Times.Add(now.Sub(h.from.files.ItemOf(&change.file.RetainedFile).Since))
		case spool.ProcessingFailed:
			sum.Failed++
		case spool.ProcessingDiscarded:
			sum.Discarded++
		}
	}
	if c.byCluster == nil {
		c.byCluster = map[string]spool.Outcomes{}
	}
	c.byCluster[string(h.to.cluster)] = sum
}

func (c *outcomeCounter) snapshot() map[string]spool.Outcomes {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byCluster)
}

// Outcomes returns the outcomes of each cluster that has been asked for any.
func (u *Uploader) Outcomes() map[string]spool.Outcomes { return u.events.ended.snapshot() }

const (
	// The longest pauses between two rounds of queries while an operator waits.
	followedNearPause    = 400 * time.Millisecond
	followedDistantPause = 5 * time.Second
	// heldAfter is how long no file must finish before a Follower looks for a result that is held at the next stage.
	heldAfter = 10 * time.Second
)

// Reporting says whether the collectors of an outbox report outcomes.
type Reporting uint8

// The values of Reporting.
const (
	ReportingUnknown Reporting = iota // no collector is known to report them, and some have not responded
	ReportingSome
	ReportingNone
)

// Following is what a [Follower] has found out.
type Following struct {
	Reporting Reporting
	// Unreporting names the collectors that have got files, and report no outcomes.
	Unreporting  []message.Text
	Discarded    int // by operators at the collectors, since the Follower began
	Held         HeldFile
	FirstFailure FailedAttempt
}

// HeldFile is a file whose command has succeeded, and whose result has not passed the next stage. The zero value stands
// for no file.
type HeldFile struct {
	Name      string
	Collector message.Text
	Remedy    message.Text
	Age       time.Duration // of the result
}

// Follower serves an operator who waits for the outcomes of an outbox's files. While it is open, the holders are asked
// more often. It keeps no state for a file, and is safe for concurrent use.
type Follower struct {
	uploader            *Uploader
	began               time.Time
	finished, discarded uint64 // before it began
	cancel              context.CancelFunc
	done                chan struct{}

	mu      sync.Mutex      // guards the fields below
	reports map[*queue]bool // for the collectors that have responded
	isAsked bool            // all collectors have responded
	held    HeldFile
	failure FailedAttempt
}

// Follow starts a Follower. The caller must close it.
func (u *Uploader) Follow() *Follower {
	f := &Follower{uploader: u, began: time.Now(), done: make(chan struct{}), reports: map[*queue]bool{}}
	f.finished, f.discarded = f.uploader.countOutcomes()
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	ctx, leave, err := u.enter(ctx)
	if err != nil { // the outbox has closed, and its successor gets another Follower
		close(f.done)
		return f
	}
	u.followers.Add(1)
	for _, q := range u.allQueues() {
		q.hurry()
	}
	go func() {
		defer close(f.done)
		defer leave()
		defer u.followers.Add(-1)
		var wg sync.WaitGroup
		wg.Go(func() { f.askLoop(ctx) })
		wg.Go(func() { f.findFailure(ctx) })
		f.heldLoop(ctx)
		wg.Wait()
	}()
	return f
}

// Close ends the Follower.
func (f *Follower) Close() {
	f.cancel()
	<-f.done
}

// HasEnded reports whether each file behind a barrier has left the outbox, or is failed or final at its holder. It never
// waits for the disk.
func (f *Follower) HasEnded(b *outbox.Barrier) (hasEnded, hasFailures bool) {
	hasEnded = b.IsFinished(func(files *outbox.Queue, covers func(*outbox.RetainedFile) bool) int {
		h, err := f.uploader.find(files.Name())
		if err != nil || h.queue == nil {
			return 0
		}
		ended, failed := h.queue.countEnded(covers, f.began)
		hasFailures = hasFailures || failed > 0
		return ended
	})
	mayEndFailure := hasFailures && f.uploader.outdated.isDue()
	return hasEnded && !mayEndFailure, hasFailures
}

// State never waits for the disk.
func (f *Follower) State() Following {
	finished, discarded := f.uploader.countOutcomes()
	hasRetained := finished > f.finished || f.uploader.outbox.Stats().Retained > 0
	invitesWorkers := f.uploader.InvitesWorkers()
	f.mu.Lock()
	defer f.mu.Unlock()
	s := Following{Discarded: int(discarded - f.discarded), Held: f.held, FirstFailure: f.failure}
	reportsAny := false
	for q, reports := range f.reports {
		reportsAny = reportsAny || reports
		if !reports && q.attached() {
			s.Unreporting = append(s.Unreporting, newJobsAt(q).name())
		}
	}
	switch {
	case f.isAsked && !reportsAny && !hasRetained:
		s.Reporting = ReportingNone
	case reportsAny, hasRetained, finished > 0, invitesWorkers: // the workers of a pool may all have left
		s.Reporting = ReportingSome
	}
	return s
}

// askLoop finds out which collectors acknowledge processed files. It ends when one does, or all have responded.
func (f *Follower) askLoop(ctx context.Context) {
	var backoff retry.Backoff
	for !f.ask(ctx) && await.Sleep(ctx, backoff.Next(retry.Unavailable)) {
	}
}

func (f *Follower) ask(ctx context.Context) (isDecided bool) {
	u := f.uploader
	var collectors []*jobsAt
	for _, cluster := range u.routes().Selectable() {
		for _, q := range u.clusterView(cluster).listed {
			collectors = append(collectors, newJobsAt(q))
		}
	}
	unusedKey := u.unusedID().String()
	var mu sync.Mutex
	reports := map[*queue]bool{}
	_ = forEachCollector(collectors, func(at *jobsAt) error {
		if at.failure != nil {
			return nil
		}
		_, err := at.target.link.Ask(ctx, string(at.collector.cluster), []string{unusedKey})
		if err == nil || link.ErrorOf(err).Code == link.CodeNotAcknowledged {
			mu.Lock()
			defer mu.Unlock()
			reports[at.collector] = err == nil
		}
		return nil // the queue's condition reports a collector that fails
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reports = reports
	f.isAsked = len(collectors) > 0 && len(reports) == len(collectors)
	return f.isAsked || slices.ContainsFunc(collectors, func(at *jobsAt) bool { return reports[at.collector] })
}

// findFailure ends with the first failed attempt.
func (f *Follower) findFailure(ctx context.Context) {
	search := failureSearch{uploader: f.uploader, since: f.began.Add(-recentFailure)}
	found := search.run(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failure = found
}

// heldLoop looks for a held file while no file finishes. Only a file that two searches in a row find counts, because
// every result is on its way for a moment.
func (f *Follower) heldLoop(ctx context.Context) {
	var last HeldFile
	var backoff retry.Backoff
	before, _ := f.uploader.countOutcomes()
	for pause := heldAfter / 2; await.Sleep(ctx, pause); {
		var found HeldFile
		finished, _ := f.uploader.countOutcomes()
		if finished == before {
			found = f.findHeld(ctx)
		} else {
			backoff.Reset()
		}
		f.mu.Lock()
		f.held = HeldFile{}
		if found.Name == last.Name {
			f.held = found
		}
		f.mu.Unlock()
		last = found
		before = finished
		pause = max(heldAfter/2, backoff.Next(retry.Await))
	}
}

// findHeld asks each holder about its oldest unfinished files. It returns the first held file by name.
func (f *Follower) findHeld(ctx context.Context) (first HeldFile) {
	all := f.uploader.selectUnfinished(spool.MaxJobs)
	var mu sync.Mutex
	_ = forEachCollector(all, func(at *jobsAt) error {
		for _, b := range at.batches {
			jobs := at.act(ctx, spool.JobExplain, b.idsOf(b.files))
			mu.Lock()
			for i, job := range jobs {
				isFirst := first.Name == "" || b.files[i].Name() < first.Name
				if job.State == spool.ProcessingOutputPending && isFirst {
					first = heldFile(at, b.files[i].Name(), job.Age)
				}
			}
			mu.Unlock()
		}
		return nil // the queue's condition reports a collector that fails
	})
	return first
}

// countOutcomes returns the number of files that were processed or discarded since the start, and of the latter alone.
func (u *Uploader) countOutcomes() (finished, discarded uint64) {
	t := u.Totals()
	return t.Processed + t.Discarded, t.Discarded
}

func heldFile(at *jobsAt, name string, age time.Duration) HeldFile {
	return HeldFile{
		Name:      name,
		Collector: at.name(),
		Age:       age,
		Remedy: message.Format("%s finds the result, and %s shows whether a later stage lacks a worker; "+
			"if the result has arrived, start the worker (`work` or `each`), which must confirm that",
			message.Run("trace", message.Word(name)), message.RunOnMember("jobs").With("--all")),
	}
}
