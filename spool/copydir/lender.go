package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// A large file may be lent: step P2 stages a loan instead of a copy, and the queue sends the original. The copy follows
// only if that upload fails or is slow. See "Sending the original" in DESIGN.md.

const (
	// minLoanRate is the speed in bytes per second below which the loans of a target are filled. It is about the speed of
	// a copy to a hard disk, so a loan needs its original no longer than such a copy would.
	minLoanRate = 64 << 20
	// paceInterval is the time over which that speed is measured.
	paceInterval = time.Second
	// reviewInterval is the longest time between two steps of the copier while a loan is open.
	reviewInterval = paceInterval / 4
	// maxLoans bounds the originals that are open.
	maxLoans = 64
)

// noteFormat is the note of a loan: the version of its file, and its target.
const noteFormat = "%d %s"

// lender makes the loans of a copier, and confirms, fills or withdraws them.
type lender struct {
	cfg        *Config
	ledger     *ledger.Ledger
	dir        *sourceDir
	store      *store
	reads      *largeReads
	outcomes   *readOutcomes
	damage     *damageCheck
	history    changeHistory
	unsettled  *unsettledFiles
	wake       func()                                               // causes another step
	onWithdraw func(key ledger.Sum, version uint64, isDeleted bool) // precedes the removal from the queue

	open     []*lentFile      // the oldest first
	paces    map[string]*pace // by target, while it has open loans
	canClone map[uint64]bool  // by the device of an original
}

// lentFile is the version for which a loan stands.
type lentFile struct {
	*loan.Loan
	entry  ledger.Entry
	target string
	// original lets the file be copied after its deletion or rename. It is nil for a loan that load has found.
	original  disk.File
	fillStamp ledger.Stamp // the stamp that the running copy expects
	// receiptDue is the time until which a confirmed upload may still get its receipt. A copy would be needless.
	receiptDue time.Time
}

// closeOriginal ends any use of the original.
func (f *lentFile) closeOriginal() {
	f.Recall()
	if f.original != nil {
		_ = f.original.Close() // it was only read
	}
}

// pace measures how fast the queue of a target reads its loans.
type pace struct {
	read   atomic.Int64
	since  time.Time
	isSlow bool
}

func (p *pace) update() {
	if took := time.Since(p.since); took >= paceInterval {
		p.isSlow = float64(p.read.Swap(0)) < minLoanRate*took.Seconds()
		p.since = time.Now()
	}
}

// load takes over the loans that an earlier finder or run has left. They have no originals, so review fills them.
func (l *lender) load() {
	for _, left := range l.cfg.Outbox.Loans().All() {
		f := &lentFile{Loan: left, entry: ledger.Entry{Name: left.Status().Name, SendsBit: spool.IsExecutable(left.Mode)}}
		_, _ = fmt.Sscanf(left.Note, noteFormat, &f.entry.Seq, &f.target) // no record has the version 0
		l.open = append(l.open, f)
	}
	slices.SortFunc(l.open, func(a, b *lentFile) int { return cmp.Compare(a.entry.Seq, b.entry.Seq) })
}

// close closes the originals.
func (l *lender) close() {
	for _, f := range l.open {
		f.closeOriginal()
	}
}

// lend stages a loan under a name, for the only target of an entry. It returns nil if the file needs a copy.
func (l *lender) lend(name string, e ledger.Entry, r ledger.Record, target string) *loan.Loan {
	if !l.isFirstVersion(e, r) || !l.keepsUp(target) || l.dir.isLeftOut(e.Name) {
		return nil
	}
	original, err := l.dir.open(recordedVersion(e, r))
	if err != nil { // the copy reports it
		return nil
	}
	st := original.Opened()
	isLocal := l.dir.finder.IsLocal(&intake.File{Name: e.Name, Stat: st}) // a share that hangs must not block the queue
	if !isLocal || original.Tag() != "" || l.clones(original) {
		_ = original.Close() // it was not read
		return nil
	}
	disk.KeepAccessTime(original)
	if l.paces[target] == nil {
		l.paces[target] = &pace{since: time.Now()}
	}
	terms := loan.Terms{Size: st.Size, MTime: st.MTime, Mode: stagedMode(e), Note: fmt.Sprintf(noteFormat, r.Version, target)}
	by := loan.Lender{Original: original, Read: &l.paces[target].read, OnChange: l.wake}
	lent, err := l.cfg.Outbox.Loans().New(l.store.Stage, name, terms, by)
	if err != nil { // for example, the outbox's file system has no symbolic links
		_ = original.Close()
		return nil
	}
	l.open = append(l.open, &lentFile{Loan: lent, entry: e, target: target, original: original})
	return lent
}

// isFirstVersion reports whether no target has any version of a file, as far as the copier remembers. A file that has
// changed once may change during its upload, and its versions must keep their order.
func (l *lender) isFirstVersion(e ledger.Entry, r ledger.Record) bool {
	_, hasChanged := l.history[r.Key]
	_, isUnsettled := l.unsettled.byName[e.Name]
	return r.IsUntouched() && !hasChanged && !isUnsettled && !l.cfg.Copies.holds(r.Key)
}

// keepsUp reports whether a target is expected to take another original at once. With markers, a producer may remove a
// directory soon after its last file, so such files are always copied.
func (l *lender) keepsUp(target string) bool {
	if l.cfg.MayLend == nil || len(l.cfg.SendLast) > 0 || len(l.open) >= maxLoans {
		return false
	}
	isSlow := l.paces[target] != nil && l.paces[target].isSlow
	return !isSlow && l.cfg.MayLend(target)
}

// clones reports whether the copy of a file would be a reflink, which costs neither time nor space.
func (l *lender) clones(original disk.File) bool {
	device := original.Opened().Dev
	if _, isKnown := l.canClone[device]; !isKnown {
		l.canClone[device] = l.store.canClone(original)
	}
	return l.canClone[device]
}

// unwritten returns the space that the copies of the loans would take, except for the copy that is being written.
func (l *lender) unwritten() (bytes int64) {
	for _, f := range l.open {
		if !l.reads.isFilling(f) {
			bytes += f.Size
		}
	}
	return bytes
}

// review takes the next step of each loan. It must precede the search for new versions, which forgets to whom a file is owed.
func (l *lender) review(ctx context.Context) error {
	l.forgetEnded()
	for target, p := range l.paces {
		p.update()
		if !slices.ContainsFunc(l.open, func(f *lentFile) bool { return f.target == target }) {
			delete(l.paces, target)
		}
	}
	for _, f := range l.open {
		if err := l.advance(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

func (l *lender) forgetEnded() {
	var open []*lentFile
	for _, f := range l.open {
		if f.Status().IsOpen {
			open = append(open, f)
			continue
		}
		l.reads.endFill(f)
		f.closeOriginal()
	}
	l.open = open
}

func (l *lender) advance(ctx context.Context, f *lentFile) error {
	s := f.Status()
	r := l.ledger.Record(ledger.SumOf(f.entry.Name))
	if s.IsConfirmed && s.IsBorrowed {
		f.receiptDue = time.Now().Add(paceInterval)
	}
	isWanted := r.Exists() && r.Version == f.entry.Seq && !slices.Contains(r.Owed().List(), f.target)
	isSlow := l.paces[f.target] != nil && l.paces[f.target].isSlow
	switch {
	case time.Now().Before(f.receiptDue):
		l.reads.endFill(f)
	case !isWanted:
		return l.withdraw(f, false)
	case s.Offered != nil:
		return l.confirm(f, r, *s.Offered)
	case l.reads.isFilling(f):
		return l.finishFill(f, r)
	case s.NeedsCopy, isSlow, !r.State().IsCurrent():
		l.startFill(ctx, f, r)
	}
	return nil
}

// confirm makes the checks that end a copy, and durably records the digest before any inbox can have the version.
func (l *lender) confirm(f *lentFile, r ledger.Record, sum spool.Digest) error {
	digest := ledger.Sum(sum[:])
	hasOtherContent := r.IsRead && r.Digest != digest
	if hasOtherContent || l.dir.checkUnchanged(recordedVersion(f.entry, r), nil) != nil {
		f.Recall() // the copy finds the cause
		return nil
	}
	l.outcomes.recordRead(f.entry.Name, r, digest)
	if err := l.ledger.Commit(); err != nil {
		return err
	}
	f.Confirm(sum)
	f.receiptDue = time.Now().Add(paceInterval)
	return nil
}

// startFill begins to copy a lent file.
func (l *lender) startFill(ctx context.Context, f *lentFile, r ledger.Record) {
	r.Stamp = l.stampToRead(f, r)
	f.fillStamp = r.Stamp
	l.reads.startFill(ctx, f, r)
}

// stampToRead returns the stamp that an original must have while it is copied. Two events change the stamp of a version
// that must still be delivered under its id: the loss of its name, and a touch after an inbox may have published it.
func (l *lender) stampToRead(f *lentFile, r ledger.Record) ledger.Stamp {
	named, err := l.dir.Tree.Stat(f.entry.Name)
	st := named
	hasName := err == nil
	if f.original != nil {
		st, err = f.original.Stat()
		hasName = hasName && named.Ino == st.Ino
	}
	if err != nil || st.Size != r.Size {
		return r.Stamp
	}
	hasOnlyLostName := !hasName && st.MTime.Equal(f.MTime)
	if hasOnlyLostName || r.IsRead { // the copy of a read version is compared with its digest
		return ledger.StampOf(st)
	}
	return r.Stamp
}

// finishFill completes step P2 for a loan whose read has ended.
func (l *lender) finishFill(f *lentFile, r ledger.Record) error {
	read := l.reads.byLane[ledger.LaneLent]
	if !read.isDone {
		return nil
	}
	defer l.reads.endFill(f)
	err := read.err
	if errors.Is(err, remote.ErrChanged) && l.dir.lacks(f.entry.Name) {
		if l.stampToRead(f, r) != f.fillStamp { // it has lost its name during the copy, which the next review repeats
			l.wake()
			return nil
		}
		err = remote.ErrGone
	}
	if errors.Is(err, errOtherContent) {
		err = l.damage.judge(f.entry.Name, r, []string{f.target})
	}
	if err != nil {
		if isPostponed := l.outcomes.postpone(f.entry.Name, time.Now(), err); !isPostponed {
			return err
		}
		l.outcomes.owe(f.entry.Name, r.Key, []string{f.target}, true, err)
		return l.withdraw(f, errors.Is(err, remote.ErrGone))
	}
	l.outcomes.recordRead(f.entry.Name, r, read.content.digest)
	if err := l.ledger.Commit(); err != nil {
		return err
	}
	return f.Fill(l.store.Parent, read.copyName, read.content.sha256)
}

// withdraw ends a loan whose version is superseded or owed. A file that has left its queue counts as delivered, so the
// log must show that first.
func (l *lender) withdraw(f *lentFile, isDeleted bool) error {
	if err := l.ledger.Commit(); err != nil {
		return err
	}
	l.onWithdraw(ledger.SumOf(f.entry.Name), f.entry.Seq, isDeleted)
	return f.Withdraw(l.store.Parent, largePrefix+"withdrawn")
}
