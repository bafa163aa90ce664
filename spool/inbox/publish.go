package inbox

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// groupFiles is how many files share one transaction at most.
	groupFiles = 1024
	// syncsAtOnce bounds the files being synced at once, each of which holds a
	// thread. Syncs side by side share the commits of the file system's journal.
	syncsAtOnce = 64
	// Two failed syncs within this time and the inbox takes nothing more until
	// a test file shows that the disk is well again.
	syncFailureWindow = time.Minute
)

// PublishAll is Publish for many Stagings of this inbox at once, no two of which are
// the same. They share the syncs and the transaction, and none fails for another's sake,
// but for a sync of all of them, after which all are sent again. The results
// are in the order of the Stagings. It ends all of them.
func (in *Inbox) PublishAll(all []spool.Staging) []spool.Result {
	out := make([]spool.Result, len(all))
	// All are begun before anything else, so that a panic leaves none behind whose
	// key would be under way for ever.
	begun := make([]*staging, len(all)) // nil: it had ended before
	defer func() {
		for _, s := range begun {
			if s != nil {
				s.end()
			}
		}
	}()
	for i := range all {
		s := all[i].(*staging)
		if out[i].Err = s.begin(); out[i].Err == nil {
			begun[i], s.answer = s, make(chan spool.Result, 1)
		}
	}
	var whole []*staging
	for i, s := range begun {
		if s == nil || s.text != nil && s.err == nil && s.hasDigest() && in.publisher.publishSpare(s) {
			continue
		}
		if out[i].Err = s.finalize(); out[i].Err == nil {
			whole = append(whole, s)
		}
	}
	in.publisher.add(whole)
	for i, s := range begun {
		if s == nil {
			continue
		}
		if out[i].Err == nil {
			out[i] = <-s.answer
		}
		if out[i].Err != nil {
			s.refuse(out[i].Err)
		}
	}
	return out
}

// tell answers whoever waits; only the first answer counts.
func (s *staging) tell(receipt spool.Receipt, err error) {
	select {
	case s.answer <- spool.Result{Receipt: receipt, Err: err}:
	default:
	}
}

// tellRefused answers the items that are definitely not published, and returns the others.
func tellRefused(group []*staging) (rest []*staging) {
	for _, s := range group {
		if s.refusal != nil {
			s.tell(spool.Receipt{}, s.refusal)
		} else {
			rest = append(rest, s)
		}
	}
	return rest
}

func tellAll(group []*staging, err error) {
	for _, s := range group {
		s.tell(spool.Receipt{}, err)
	}
}

// publisher publishes in groups. One goroutine takes all that waits and
// carries it through the steps together; what comes meanwhile is the next group.
// There is no timer: under little load a group is one item and nothing is
// delayed, under much load the groups grow by themselves.
type publisher struct {
	in    *Inbox
	syncs chan struct{}   // as many tokens as syncs run; capacity syncsAtOnce
	wake  chan struct{}   // capacity 1: something waits, or the inbox failed
	life  context.Context // ended by stop
	end   context.CancelFunc
	ended sync.WaitGroup
	spare spare
	flush atomic.Bool // commit the pending watermarks even if no file waits

	mu       sync.Mutex
	waiting  []*staging // as many as stagings are in PublishAll
	lastFail time.Time  // of a sync
	oneByOne time.Time  // until then each file is synced by itself

	// Of syncTogether.
	doubts, begun atomic.Uint64 // syncs of all that failed, and that began
	syncing       sync.Mutex    // held while one runs
	last          syncResult    // guarded by syncing

	// turn is held by the goroutine while it works, and by who uses the spare. It guards all
	// below, and is not needed by those who open the inbox and who stopped it.
	turn      sync.Mutex
	lastGroup time.Time  // when it ended
	published []row      // in the inbox, and S9 is due; an inbox that takes this one's place learns of them
	sweeps    []epochKey // epochs with acknowledged rows to drop
	taken     bool       // a name of the last group was: those of the next are looked at first
}

func newPublisher(in *Inbox) *publisher {
	p := &publisher{in: in, syncs: make(chan struct{}, syncsAtOnce), wake: make(chan struct{}, 1)}
	p.life, p.end = context.WithCancel(context.Background())
	return p
}

func (p *publisher) start() {
	p.ended.Go(func() {
		p.publishLoop()
		p.tidy()
	})
}

// stop ends the goroutine. Nothing may wait any more.
func (p *publisher) stop() {
	p.end()
	p.ended.Wait()
}

// add is S3 for some items, and puts them into one group, but for those beyond groupFiles.
func (p *publisher) add(group []*staging) {
	if len(group) == 0 {
		return
	}
	p.sync(group)
	group = tellRefused(group)
	p.mu.Lock()
	p.waiting = append(p.waiting, group...)
	p.mu.Unlock()
	p.signal()
}

func (p *publisher) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// flushMarks makes the publisher commit pending watermarks without waiting for a file. It does not block.
func (p *publisher) flushMarks() {
	if p.in.index.hasMarks() {
		p.flush.Store(true)
		p.signal()
	}
}

// take hands out the next group.
func (p *publisher) take() []*staging {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := min(groupFiles, len(p.waiting))
	group := p.waiting[:n:n]
	p.waiting = append([]*staging(nil), p.waiting[n:]...)
	return group
}

// publishLoop runs until stop. While the inbox is in trouble it refuses what
// comes and tries to come back.
func (p *publisher) publishLoop() {
	for {
		if p.in.index.trouble() != nil {
			if !p.comeBack() {
				return
			}
			continue
		}
		if p.work() {
			continue
		}
		select {
		case <-p.wake:
		case <-p.life.Done():
			return
		}
	}
}

// tidy brings the ledger up to date at the end. If that fails, recovery finds out the same.
func (p *publisher) tidy() {
	if p.spare.state != spareMoving {
		_ = p.dropSpare() // the next start may be another user's
	}
	if p.in.index.trouble() != nil {
		return // a transaction would void the row of a file in doubt
	}
	if err := p.in.write(p.due()); err != nil {
		p.in.log.Warn("ledger is behind at the end", "err", err)
		return
	}
	p.published = nil
}

// work publishes the next group, or sees to the spare when there is none. It reports whether
// there may be more to do.
func (p *publisher) work() bool {
	p.turn.Lock()
	defer p.turn.Unlock()
	if p.in.index.trouble() != nil { // of the file in the spare, whose turn it was
		return true
	}
	group := p.take()
	if flush := p.flush.Swap(false); len(group) == 0 && len(p.sweeps) == 0 && !flush {
		p.renewSpare()
		return false
	}
	p.publishGroup(group)
	p.lastGroup = time.Now()
	return true
}

// due is what the ledger is to have with the next transaction whoever comes: S9 for the
// groups before, and the marks.
func (p *publisher) due() ledgerWrite {
	return ledgerWrite{delivered: p.published, marks: p.in.index.takeMarks()}
}

// publishGroup is S4 to S8 for the items of a group, and S9 for those of the
// group before. Each step is over for all of a group before the next begins for any of it.
func (p *publisher) publishGroup(group []*staging) {
	in := p.in
	if err := in.dirs.inPlace(); err != nil {
		p.fail(err)
		tellAll(group, in.index.trouble())
		return
	}
	if err := p.syncNames(group); err != nil {
		p.syncFailed(err)
		tellAll(group, diskError(err))
		return
	}
	names := newNames(in)
	names.look = p.taken || shareName(group)
	for _, s := range group {
		s.refusal = names.choose(&s.row)
	}
	group = tellRefused(group)
	in.index.preparing(group)
	// S5: from here on the items are published, now or after a restart.
	if err := p.commit(group); err != nil {
		p.inDoubt(group, err)
		return
	}
	if len(group) == 0 {
		return
	}
	disk.Crash(disk.PointPrepared)
	if err := p.moveGroup(names, group); err != nil {
		p.inDoubt(group, err)
	}
	p.taken = names.taken
}

// commit gives the items of a group their PREPARED rows in the ledger, together with what is due.
func (p *publisher) commit(group []*staging) error {
	w := p.due()
	w.prepare = make([]row, 0, len(group))
	for _, s := range group {
		w.prepare = append(w.prepare, s.row)
	}
	if err := p.in.write(w); err != nil {
		return err
	}
	if len(w.delivered) > 0 {
		disk.Crash(disk.PointDelivered)
	}
	p.published = nil
	if len(w.marks) > 0 {
		p.in.dropIdle(false)
	}
	return nil
}

// syncNames is S4: the entry of each file in stage/ must be durable before its row is, or
// recovery would take a file that the disk forgot for one that was published.
func (p *publisher) syncNames(group []*staging) error {
	if slices.ContainsFunc(group, func(s *staging) bool { return !s.named }) {
		if err := p.in.dirs.stage.Sync(); err != nil {
			return err
		}
	}
	if len(group) > 0 {
		disk.Crash(disk.PointStageDir)
	}
	return nil
}

// moveGroup is S6 to S8 for items with a PREPARED row. After an
// error it is not known which of those without an answer are in the inbox.
func (p *publisher) moveGroup(names *names, group []*staging) error {
	in, now := p.in, p.in.cfg.seams.now()
	done, failed, err := in.rename(names, group, func() { disk.Crash(disk.PointPublishedSome) }) // S6
	if err != nil {
		return err
	}
	if len(done) > 0 {
		if err := p.answer(done, now, false); err != nil {
			return err
		}
	}
	if len(failed) == 0 {
		return nil
	}
	// First their rows go: a sender that is told "not published" may hand the item to
	// somebody else, and then no restart here may publish it.
	var w ledgerWrite
	for _, s := range failed {
		w.undo = append(w.undo, s.row.key)
	}
	if err := in.write(w); err != nil {
		return err
	}
	tellRefused(failed)
	return nil
}

// answer is S7 and S8 for items that were renamed at a time. Ahead says that the ledger lacks the row of the one.
func (p *publisher) answer(done []*staging, at time.Time, ahead bool) error {
	in := p.in
	disk.Crash(disk.PointPublished)
	// S7: until the inbox is synced, a power cut may take the names back.
	if err := in.dirs.root.Sync(); err != nil {
		in.counts.syncFailures.Add(1)
		return err
	}
	disk.Crash(disk.PointInboxSynced)
	if ahead { // a receipt rests on the ledger alone
		disk.Crash(disk.PointOnlyAhead)
		if err := p.commit(done); err != nil {
			p.published = append(p.published, done[0].row)
			return err
		}
	}
	p.published = slices.Grow(p.published, len(done))
	told := make([]Publication, 0, len(done))
	for _, s := range done { // S8
		p.published = append(p.published, s.row)
		in.published(s.row)
		receipt := s.row.receipt(false)
		told = append(told, Publication{receipt, at, s.whole.Hops, s.whole.PossibleDuplicate})
		s.tell(receipt, nil)
	}
	disk.Crash(disk.PointAnswered)
	in.cfg.Published(told)
	return nil
}

// published counts an item that is in the inbox.
func (in *Inbox) published(r row) {
	in.counts.published.Add(1)
	if r.publishedAs != r.name {
		in.counts.renamed.Add(1)
	}
}
