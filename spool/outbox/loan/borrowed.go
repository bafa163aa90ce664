package loan

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// maxConfirmTime bounds the wait for a busy lender. An inbox tolerates a longer pause before the end of a body.
const maxConfirmTime = 5 * time.Second

// Borrowed is the content of a loan during one upload. It returns only the errors of this package. It is safe for
// concurrent use.
type Borrowed struct{ loan *Loan }

// Borrow opens the original. The caller must close the result, and must not let a recipient publish the content before
// [Borrowed.Confirm] has succeeded. Only the first call can succeed.
func (l *Loan) Borrow() (Borrowed, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.content == nil || l.isBorrowed {
		return Borrowed{}, l.errLocked()
	}
	l.isBorrowed = true
	return Borrowed{l}, nil
}

// ReadAt implements [io.ReaderAt] for the bytes within the loan's size.
func (b Borrowed) ReadAt(p []byte, offset int64) (int, error) {
	l := b.loan
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.content == nil {
		return 0, l.errLocked()
	}
	n, _ := l.content.ReadAt(p, offset)
	if n < len(p) { // the lender finds the cause when it makes the copy
		l.closeLocked()
		return 0, l.errLocked()
	}
	l.read.Add(int64(n))
	return n, nil
}

// Confirm waits until the lender has confirmed that the bytes with the digest sum are one version of the original.
func (b Borrowed) Confirm(sum spool.Digest) error {
	l := b.loan
	l.mu.Lock()
	l.offered = &sum
	l.mu.Unlock()
	l.onChange()
	select {
	case <-l.decided:
	case <-time.After(maxConfirmTime):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.confirmed == nil || *l.confirmed != sum {
		l.closeLocked()
		return l.errLocked()
	}
	return nil
}

// Opened describes the loan.
func (b Borrowed) Opened() disk.Stat { return b.loan.stat() }

// Stat is like Opened, because only the lender checks whether the original has changed.
func (b Borrowed) Stat() (disk.Stat, error) { return b.loan.stat(), nil }

// Tag returns "", because a file with a tag is not lent.
func (Borrowed) Tag() string { return "" }

// Close ends the upload. Any further attempt needs the copy.
func (b Borrowed) Close() error {
	l := b.loan
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isBorrowed = false
	l.closeLocked()
	return nil
}
