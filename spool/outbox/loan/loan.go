package loan

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

var (
	// ErrPending is returned for a loan that cannot be read before it is filled. Try again later.
	ErrPending = errors.New("it is being copied to the staging area first")
	// ErrWithdrawn is returned for a loan that will never have content. The lender accounts for the file, so the caller
	// drops the entry as obsolete.
	ErrWithdrawn = errors.New("its upload was given up, because the original has changed or cannot be read")
	// ErrOrphaned is returned for a loan that no lender will fill; see [Set.Orphan].
	ErrOrphaned = errors.New("its staging area was replaced before the file was copied into it, so only the original has its content")
)

// state says what the entry of a loan is.
type state uint8

const (
	lent      state = iota // a link that awaits its delivery or its copy
	withdrawn              // a link that awaits its removal
	filled                 // a regular file
	removed
)

// Lender connects a loan with the owner of its original.
type Lender struct {
	Original io.ReaderAt   // is read until the loan has ended or is recalled
	Read     *atomic.Int64 // counts the bytes that the borrower reads
	OnChange func()        // is called when [Loan.Status] needs the lender's attention; it must not block
}

// Loan is a queue entry that stands for a copy that has not been made. It is safe for concurrent use.
type Loan struct {
	Terms
	read     *atomic.Int64 // nil for a loan of an earlier run, like onChange
	onChange func()
	decided  chan struct{} // is closed by decide, when a borrower need not wait for the lender any longer
	decide   func()

	mu    sync.Mutex // guards the fields below, and is held while the entry is read or changed
	state state
	dir   *queueDir // has the entry; nil until Set.Place
	entry string
	// content is the original, or the copy if the loan is filled during an upload. It is nil once no borrower can use it.
	content    io.ReaderAt
	openCopy   disk.File // may be nil
	isBorrowed bool
	offered    *spool.Digest // the digest of the bytes that the borrower has read
	confirmed  *spool.Digest
}

func newLoan(t Terms, by Lender) *Loan {
	l := &Loan{Terms: t, content: by.Original, read: by.Read, onChange: by.OnChange, decided: make(chan struct{})}
	l.decide = sync.OnceFunc(func() { close(l.decided) })
	return l
}

// Status is what a lender needs to know of a loan.
type Status struct {
	Name   string // under which the file is sent
	IsOpen bool   // the loan is neither delivered, filled nor withdrawn
	// NeedsCopy reports that no upload can use the original any more.
	NeedsCopy bool
	// Offered is set while the borrower waits for [Loan.Confirm]. It is the digest of the bytes that it has sent.
	Offered     *spool.Digest
	IsConfirmed bool
	IsBorrowed  bool
}

// Status returns the present status.
func (l *Loan) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _, name, _ := spool.CutFileName(l.entry)
	s := Status{
		Name:        name,
		IsOpen:      l.state == lent,
		NeedsCopy:   l.content == nil,
		IsConfirmed: l.confirmed != nil,
		IsBorrowed:  l.isBorrowed,
	}
	if !s.NeedsCopy && !s.IsConfirmed {
		s.Offered = l.offered
	}
	return s
}

// Confirm lets the inbox publish the file. The lender must have checked that the original is unchanged, and stored sum.
func (l *Loan) Confirm(sum spool.Digest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = &sum
	l.decide()
}

// Recall ends the use of the original, and so any upload that is not confirmed yet. The loan then needs its copy.
func (l *Loan) Recall() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == lent {
		l.closeLocked()
	}
}

// closeLocked gives up the content, and informs the borrower and the lender.
func (l *Loan) closeLocked() {
	if l.content == nil {
		return
	}
	if l.openCopy != nil {
		_ = l.openCopy.Close() // it was only read
	}
	l.content = nil
	l.decide()
	l.onChange()
}

// Fill durably replaces an open loan with its copy, which is the synced file name in the directory "from". sum is the
// digest of the copy. A running upload continues with the copy. If the loan has ended, the file stays where it is.
func (l *Loan) Fill(from disk.Dir, name string, sum spool.Digest) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != lent {
		return nil
	}
	if err := l.replaceLocked(from, name, filled); err != nil {
		return err
	}
	wasReadable := l.content != nil
	l.confirmed = &sum
	l.closeLocked()
	if l.isBorrowed && wasReadable {
		l.continueWithCopyLocked()
	}
	return errors.Join(l.dir.Sync(), from.Sync())
}

func (l *Loan) continueWithCopyLocked() {
	if f, err := l.dir.Dir.Open(l.entry); err == nil { // the next attempt reports an error
		l.openCopy = f
		l.content = f
	}
}

// Withdraw durably ends an open loan without a copy. It uses a free name in the directory scratch, which must be on the
// outbox's file system. The lender must have recorded that the recipient lacks the file.
func (l *Loan) Withdraw(scratch disk.Dir, name string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != lent {
		return nil
	}
	if err := scratch.Symlink(l.target(wordWithdrawn), name); err != nil {
		return err
	}
	if err := l.replaceLocked(scratch, name, withdrawn); err != nil {
		return err
	}
	l.closeLocked()
	return errors.Join(l.dir.Sync(), scratch.Sync())
}

func (l *Loan) replaceLocked(from disk.Dir, name string, next state) error {
	if err := disk.WithLongNames(from).Rename(name, l.dir.Dir, l.entry); err != nil {
		return err
	}
	l.state = next
	return nil
}

// errLocked returns why the loan has no content.
func (l *Loan) errLocked() error {
	switch {
	case l.state == withdrawn:
		return ErrWithdrawn
	case l.dir != nil && l.dir.set.isOrphaned.Load():
		return ErrOrphaned
	}
	return ErrPending
}
