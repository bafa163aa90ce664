package delivery

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// retainFixture is a fixture whose collectors acknowledge processed files.
type retainFixture struct {
	*fixture

	mu      sync.Mutex
	inboxes map[string]*fakeInbox // by collector
	distant bool
}

// fakeInbox is a collector with a ledger and a consumer. The mutex of its retainFixture guards it.
type fakeInbox struct {
	rows      map[string]*fakeRow // by idempotency key
	published []*fakeRow          // in order
	marks     map[uint64]uint64   // the watermark of each epoch

	down      bool  // unreachable
	final     bool  // does not acknowledge processed files
	loseReply bool  // publishes files, but the receipts get lost
	forgetful bool  // keeps no rows
	queryErr  error // the response to each query
	consumes  bool  // processes each file at once

	jobsCode string      // of the error for each action for jobs
	worker   *fakeWorker // nil unless the inbox is a worker

	offered []string // the names of all offers
	retry   uint64   // of the last offer
	queries int
}

type fakeRow struct {
	key, name string
	flagged   bool
	digest    spool.Digest
	state     spool.Processing

	isBegun     bool
	awaitsRetry bool
}

func newRetainFixture(t *testing.T, mode fsm.Mode, collectors ...string) *retainFixture {
	b := &retainFixture{fixture: newFixture(t, to("c"), cluster("c", mode, collectors...)), inboxes: map[string]*fakeInbox{}}
	for _, id := range collectors {
		b.replace(id)
	}
	return b
}

func (b *retainFixture) start() {
	b.t.Helper()
	b.startWith(func(to link.Endpoint) link.Link { return &retainLink{b, strings.TrimSuffix(to.Address, ":1")} })
}

// replace gives a collector an empty inbox.
func (b *retainFixture) replace(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inboxes[id] = &fakeInbox{rows: map[string]*fakeRow{}, marks: map[uint64]uint64{}}
}

func (b *retainFixture) change(id string, do func(*fakeInbox)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do(b.inboxes[id])
}

// inbox returns a copy of a collector's counters and settings.
func (b *retainFixture) inbox(id string) (in fakeInbox) {
	b.change(id, func(is *fakeInbox) {
		in = *is
		if is.worker != nil {
			in.worker = new(*is.worker)
		}
	})
	return in
}

// consume sets the state of the named files, or of all files if there are no names.
func (b *retainFixture) consume(id string, state spool.ProcessingState, names ...string) {
	b.change(id, func(in *fakeInbox) {
		for _, row := range in.published {
			if len(names) == 0 || slices.Contains(names, row.name) {
				if row.state = (spool.Processing{State: state}); state == spool.ProcessingFailed {
					row.state.Reason = "exit code 65"
				}
			}
		}
	})
}

// published returns the names of a collector's files in order. A possible duplicate ends in "?".
func (b *retainFixture) published(id string) (names []string) {
	b.change(id, func(in *fakeInbox) {
		for _, row := range in.published {
			names = append(names, row.name+map[bool]string{true: "?"}[row.flagged])
		}
	})
	return names
}

// wantPublished checks a collector's files. Their order matters only for an ordered outbox.
func (b *retainFixture) wantPublished(id string, want ...string) {
	b.t.Helper()
	got := b.published(id)
	if !b.ordered {
		slices.Sort(got)
	}
	if !slices.Equal(got, want) {
		b.t.Fatalf("collector %s has published %v, want %v\n%s", id, got, want, b.dump())
	}
}

func (b *retainFixture) wantRetained(id fsm.CollectorID, retained, waiting int) {
	b.t.Helper()
	if s := b.status(id); s.Retained.Files != retained || s.Depth.Files != waiting {
		b.t.Fatalf("queue %s retains %d files and %d wait, want %d and %d\n%s", id, s.Retained.Files, s.Depth.Files, retained, waiting, b.dump())
	}
}

// deliver drops files one after another, and lets each reach its collector.
func (b *retainFixture) deliver(names ...string) {
	b.t.Helper()
	for _, name := range names {
		b.drop(name)
		b.advance(200 * time.Millisecond)
	}
}

// setLimit replaces MaxRetained.
func (b *retainFixture) setLimit(files int) {
	b.up.mu.Lock()
	defer b.up.mu.Unlock()
	for _, q := range b.up.queues {
		q.mu.Lock()
		q.retention.limit = files
		q.mu.Unlock()
	}
}

// retainLink leads to one collector of a retainFixture.
type retainLink struct {
	b  *retainFixture
	id string
}

var errInboxDown = &link.Error{Outcome: link.Refused, Code: link.CodeUnreachable, Detail: "connection refused"}

func (l *retainLink) Send(_ context.Context, offers []link.Offer) (results []spool.Result) {
	time.Sleep(time.Millisecond)
	l.b.change(l.id, func(in *fakeInbox) {
		for _, o := range offers {
			if n := len(results); n > 0 && o.InOrder && results[n-1].Err != nil {
				results = append(results, spool.Result{Err: link.ErrBehind})
				continue
			}
			receipt, err := in.receive(o)
			receipt.Load = in.load()
			results = append(results, spool.Result{Receipt: receipt, Err: err})
		}
	})
	time.Sleep(time.Millisecond)
	return results
}

func (in *fakeInbox) receive(o link.Offer) (spool.Receipt, error) {
	if in.down {
		return spool.Receipt{}, errInboxDown
	}
	in.offered = append(in.offered, o.Name)
	in.retry = o.Retry
	in.settle(o.Settled)
	switch {
	case o.After != "" && in.rows[o.After] == nil && !in.isSettled(o.After):
		return spool.Receipt{}, &link.Error{Outcome: link.Refused, Status: 409, Code: link.CodeAfterUnknown}
	case in.isSettled(o.Key):
		return spool.Receipt{}, failWith(link.Settled, link.CodeSettled)
	case in.rows[o.Key] != nil && in.rows[o.Key].digest != *o.Digest:
		return spool.Receipt{}, failWith(link.Permanent, link.CodeDigestConflict)
	}
	receipt := spool.Receipt{ID: o.Key, Size: o.Size, SHA256: *o.Digest, Retain: !in.final, Duplicate: in.rows[o.Key] != nil}
	if !receipt.Duplicate {
		row := &fakeRow{key: o.Key, name: o.Name, flagged: o.PossibleDuplicate, digest: *o.Digest, state: spool.Processing{State: spool.ProcessingPending}}
		if in.consumes {
			row.state.State = spool.ProcessingDone
		}
		if in.published = append(in.published, row); !in.forgetful {
			in.rows[o.Key] = row
		}
	}
	if in.loseReply {
		return spool.Receipt{}, failWith(link.Unknown, link.CodeCut)
	}
	return receipt, nil
}

func (in *fakeInbox) settle(marks []spool.Watermark) {
	for _, m := range marks {
		in.marks[m.Epoch] = max(in.marks[m.Epoch], m.Seq)
	}
}

func (in *fakeInbox) isSettled(key string) bool {
	id, err := spool.ParseID(key)
	return err == nil && id.Seq <= in.marks[id.Epoch]
}

func (l *retainLink) Ask(_ context.Context, _ string, keys []string) (states []spool.Processing, err error) {
	time.Sleep(time.Millisecond)
	l.b.change(l.id, func(in *fakeInbox) { states, err = in.states(keys) })
	time.Sleep(time.Millisecond)
	return states, err
}

func (in *fakeInbox) states(keys []string) (states []spool.Processing, err error) {
	if in.down {
		return nil, errInboxDown
	}
	in.queries++
	switch {
	case len(keys) == 0 || len(keys) > link.MaxAsk:
		panic("a query must have 1 to MaxAsk files")
	case in.queryErr != nil:
		return nil, in.queryErr
	case in.final:
		return nil, failWith(link.Refused, link.CodeNotAcknowledged)
	}
	for _, key := range keys {
		state := spool.Processing{State: spool.ProcessingUnknown}
		if row := in.rows[key]; row != nil && !in.isSettled(key) {
			state = row.state
		}
		states = append(states, state)
	}
	return states, nil
}

func (l *retainLink) Probe(context.Context) error {
	if l.b.inbox(l.id).down {
		return errInboxDown
	}
	return nil
}

func (l *retainLink) Settle(_ context.Context, _ spool.SpoolID, marks []spool.Watermark) error {
	l.b.change(l.id, func(in *fakeInbox) { in.settle(marks) })
	return nil
}

func (l *retainLink) Path() link.Path { return link.Path{Near: !l.b.distant} }

func (*retainLink) Capabilities() link.Capabilities {
	return link.Capabilities{Known: true, Batches: true}
}

// inBubble runs a test with a retainFixture under synctest, so that its links take no real time.
func inBubble(t *testing.T, mode fsm.Mode, collectors []string, test func(*testing.T, *retainFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newRetainFixture(t, mode, collectors...)) })
}

func (l *retainLink) Act(_ context.Context, _ string, action spool.WorkerAction, keys []string) (jobs []spool.Job, err error) {
	w := l.b.inbox(l.id).worker
	if isOffered := w != nil && (action == spool.JobWatch || action == w.offers); !isOffered {
		return nil, failWith(link.Refused, cmp.Or(l.b.inbox(l.id).jobsCode, link.CodeNotAcknowledged))
	}
	l.roundTrip(func(in *fakeInbox) { jobs, err = in.watch(action, keys) })
	return jobs, err
}

func (l *retainLink) Follow(ctx context.Context, _ string, f spool.Follow) (report spool.WorkerReport, err error) {
	l.b.change(l.id, func(in *fakeInbox) { in.worker.beginFollow() })
	defer l.b.change(l.id, func(in *fakeInbox) { in.worker.endFollow() })
	for until := time.Now().Add(f.Hold); ; {
		l.roundTrip(func(in *fakeInbox) { report, err = in.act(f.Order, f.Keys) })
		if err != nil || report.Load != f.Known || !time.Now().Before(until) {
			return report, err
		}
		if !await.Sleep(ctx, min(time.Until(until), 200*time.Millisecond)) {
			return spool.WorkerReport{}, failWith(link.Refused, link.CodeUnreachable)
		}
	}
}

func (l *retainLink) roundTrip(do func(*fakeInbox)) {
	time.Sleep(time.Millisecond)
	l.b.change(l.id, do)
	time.Sleep(time.Millisecond)
}
