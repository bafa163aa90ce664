package transfer

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxComparisons is the number of takeovers and verifications that an inbox runs for one sender at a time. The
	// verification of one directory needs no more.
	maxComparisons = 4
	// comparisonWait is how long a query waits before its files are reported as pending.
	comparisonWait = takeoverTimeout / 3
)

// comparisons limits the comparisons of each sender. The zero value is ready, and safe for concurrent use.
type comparisons struct {
	mu       sync.Mutex
	bySender map[string]*senderComparisons
}

type senderComparisons struct {
	slots    chan struct{} // semaphore
	finished atomic.Uint64
	queries  int // running or waiting; guarded by comparisons.mu
}

// run calls compare when the sender has a free slot. Before the sender would time out, it reports the files as pending
// instead, and every release then asks again.
func (all *comparisons) run(
	ctx context.Context, q spool.Takeover, compare func(spool.Takeover) (spool.Matches, error),
) (spool.Matches, error) {
	sender := comparingSender(q.Origin)
	own := all.enter(sender)
	defer all.leave(sender)
	var overdue <-chan time.Time
	if len(q.Files) > 0 { // an empty list of pending files would pass for a result
		overdue = time.Tick(comparisonWait)
	}
	finished := own.finished.Load()
	for {
		select {
		case own.slots <- struct{}{}:
			defer own.release()
			return compare(q)
		case <-ctx.Done():
			return spool.Matches{}, ctx.Err()
		case <-overdue:
			if own.finished.Load() > finished { // if the disk hangs, the sender must time out
				return spool.Matches{Files: slices.Repeat([]spool.Match{spool.MatchPending}, len(q.Files))}, nil
			}
		}
	}
}

func (all *comparisons) enter(sender string) *senderComparisons {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.bySender == nil {
		all.bySender = map[string]*senderComparisons{}
	}
	if all.bySender[sender] == nil {
		all.bySender[sender] = &senderComparisons{slots: make(chan struct{}, maxComparisons)}
	}
	all.bySender[sender].queries++
	return all.bySender[sender]
}

func (all *comparisons) leave(sender string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.bySender[sender].queries--
	if all.bySender[sender].queries == 0 {
		delete(all.bySender, sender)
	}
}

func (s *senderComparisons) release() {
	s.finished.Add(1)
	<-s.slots
}

// comparingSender identifies the sender of a query. A node id counts only if the sender is trusted not to invent it.
func comparingSender(a spool.Arrival) string {
	if a.Sender.Proof == spool.ProofMember || a.Sender.Proof == spool.ProofUnavailable {
		return spool.NodeSenderPrefix + lastHop(a.Hops)
	}
	return spool.TokenSenderPrefix + a.Sender.Token
}
