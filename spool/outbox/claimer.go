package outbox

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// claimer moves files into their queues, in the steps that claim.go describes.
//
// It works on one batch at a time. A batch that fails partway stays unfinished, and must complete before
// another batch starts. No file of a batch is available in a queue until the whole batch is durable.
type claimer struct {
	ordered, checksWriters bool
	settle                 time.Duration // the delay before a failed step is repeated
	log                    *slog.Logger
	root                   *disk.Tree
	ids                    *idAllocator
	queues                 *queueSet
	bodies                 *bodyStore
	reserve                *reserve
	writers                *writers
	successors             *successors
	turnover               *turnover
	inProgress             atomic.Int64 // files that are being claimed from the outbox

	mu          sync.Mutex     // held while a batch is formed and claimed; guards all fields below
	finder      *intake.Finder // some of its methods are safe for concurrent use
	unfinished  *claimBatch
	countsLinks bool // the file system is known to count hard links
	copier      copier
	done        doneRecords
}

// acquire locks mu and completes the unfinished batch. After a nil error, the caller may enqueue a
// batch, and must call release.
func (cl *claimer) acquire() error {
	cl.mu.Lock()
	err := cl.finishClaims()
	if err != nil {
		cl.mu.Unlock()
	}
	return err
}

func (cl *claimer) release() { cl.mu.Unlock() }

// flush completes the unfinished batch, if there is one.
func (cl *claimer) flush() error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.finishClaims()
}

// signalLater signals Wake after a delay, so that Pick repeats a failed step.
func (cl *claimer) signalLater() { time.AfterFunc(cl.settle, cl.finder.Signal) }

// restoreCopies loads the copy plans of an earlier run. The next Pick executes them. Until then,
// the queues withhold the copies that already exist.
func (cl *claimer) restoreCopies() error {
	plans, err := cl.copier.findPlans()
	if err != nil || len(plans) == 0 {
		return err
	}
	c := &claimBatch{alloc: cl.ids.begin(), state: batchRequeued}
	for _, body := range plans {
		if err := cl.copier.restorePlan(c, body); err != nil {
			return fmt.Errorf("resume copying files into their queues: %w", err)
		}
	}
	if len(c.files) > 0 {
		cl.copier.needed = true
	}
	cl.unfinished = c
	return nil
}

// recordIDs returns the ids of the digest and position records of a file that is about to be claimed.
func (cl *claimer) recordIDs(id spool.ID, to []intake.Recipient) (ids []digestID) {
	if len(to) > 1 && !cl.copier.needed {
		to = []intake.Recipient{{}} // one record for the shared file
	}
	for _, r := range to {
		ids = append(ids, digestID{keyOf(id.Epoch, id.Seq), r.Queue})
	}
	return ids
}

// maxQueueSyncs limits the concurrent syncs of a claim, because each occupies a thread.
const maxQueueSyncs = 32

// syncQueues syncs the queue directories concurrently, so that the file system's journal can merge
// the syncs.
func syncQueues(qs []*Queue) error {
	if len(qs) == 1 {
		return qs[0].dir.Sync()
	}
	errs := make([]error, len(qs))
	var syncs errgroup.Group
	syncs.SetLimit(maxQueueSyncs)
	for i, q := range qs {
		syncs.Go(func() error {
			errs[i] = q.dir.Sync()
			return nil
		})
	}
	_ = syncs.Wait() // errs has the errors
	return errors.Join(errs...)
}
