package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// syncFailed counts a failed sync of a file or of stage/. The bytes concerned
// are gone and were dropped, so one failure costs one item or group at most. Two in
// short order are taken for a disk that is dying; a full one is none, and shows
// here, too, with delayed allocation.
func (p *publisher) syncFailed(err error) {
	if disk.IsFull(err) {
		return
	}
	p.in.counts.syncFailures.Add(1)
	now := p.in.cfg.seams.now()
	p.mu.Lock()
	again := !p.lastFail.IsZero() && now.Sub(p.lastFail) < syncFailureWindow
	p.lastFail = now
	p.mu.Unlock()
	if again {
		p.fail(fmt.Errorf("two syncs failed within %s: %w", syncFailureWindow, err))
	}
}

// fail stops the inbox until comeBack succeeds. It may be called by anyone.
func (p *publisher) fail(why error) {
	if p.in.setCause(why) {
		p.in.log.Debug("inbox takes no files", "err", why)
	}
	p.signal()
}

// comeBack waits a while, refusing all that comes, and tries once to reopen.
// It returns false when the publisher is to end.
func (p *publisher) comeBack() bool {
	timer := time.NewTimer(p.in.cfg.seams.retryAfter)
	defer timer.Stop()
	for {
		trouble := p.in.index.trouble()
		if trouble == nil {
			return true // and what waits is published
		}
		if waiting := p.take(); len(waiting) > 0 {
			tellAll(waiting, trouble)
			continue
		}
		select {
		case <-p.wake:
		case <-p.life.Done():
			return false
		case <-timer.C:
			p.tryAgain()
			return true
		}
	}
}

func (p *publisher) tryAgain() {
	p.turn.Lock()
	defer p.turn.Unlock()
	if p.in.index.trouble() == nil { // the file in the spare was in doubt, and has seen to it
		return
	}
	if _, err := p.reopen(); err != nil {
		p.fail(err)
	}
}

// reopen does what a restart would: it tests the disk with a new file, opens
// the ledger again to see what was committed, and recovers. Without an error
// the inbox takes files again. published is what recover returns.
func (p *publisher) reopen() (published map[itemKey]row, err error) {
	in := p.in
	if p.spare.state == spareUsed { // here it is known that its file was not published
		if err := p.dropSpare(); err != nil {
			return nil, err
		}
	}
	if err := in.dirs.inPlace(); err != nil {
		return nil, err
	}
	if _, err := in.dirs.probe(in.cfg.FileMode, in.gid); err != nil {
		return nil, err
	}
	if err := in.closeLedger(); err != nil {
		return nil, err
	}
	if err := in.reopenLedger(); err != nil {
		return nil, err
	}
	if published, err = in.recover(p.life, false); err != nil {
		return nil, err
	}
	in.index.fail("")
	in.log.Debug("inbox takes files again")
	return published, nil
}

// reopenLedger opens the ledger after a failure. It starts a new one only if the operator has removed
// ledger-id after an earlier attempt asked for that. The caller has the publisher's turn.
func (in *Inbox) reopenLedger() error {
	made, err := in.openLedger(!in.ledgerUnusable)
	if made {
		in.warnForgot()
	}
	switch {
	case err == nil:
		in.ledgerUnusable = false
	case errors.Is(err, errLedgerIDGone): // a job that removes old files may have done it
	case errors.Is(err, ErrLedgerCorrupt), errors.Is(err, ErrLedgerLost):
		in.ledgerUnusable = true
	}
	return err
}

// inDoubt ends a group of which it is not known how far it got. Nothing of it
// may be removed. The ledger and stage/ know: if they can be read at once,
// every item gets a definite answer, else ErrInDoubt.
func (p *publisher) inDoubt(group []*staging, cause error) {
	p.fail(cause)
	published, err := p.reopen()
	if err != nil {
		p.fail(err)
		tellAll(group, fmt.Errorf("%w: %w", spool.ErrInDoubt, cause))
		return
	}
	for _, s := range group {
		if r, ok := published[s.row.key]; ok {
			s.tell(r.receipt(false), nil)
		} else {
			s.tell(spool.Receipt{}, cmp.Or(s.refusal, diskError(cause)))
		}
	}
}
