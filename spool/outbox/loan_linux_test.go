package outbox

import (
	"crypto/sha256"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// lendingRig is an outbox with one loan. The test acts as the lender.
type lendingRig struct {
	outboxDir
	stage disk.Dir
	o     *Outbox
}

const lentText = "content"

func newLendingRig(t *testing.T, name string) *lendingRig {
	r := &lendingRig{outboxDir: newOutboxDir(t)}
	r.o = r.mustOpen()
	r.mkdir(".stage")
	r.write(".stage/original", lentText)
	var err error
	r.stage, err = disk.Open(r.join(".stage"))
	r.must(err)
	t.Cleanup(func() { _ = r.stage.Close() })
	original, err := r.stage.Open("original")
	r.must(err)
	t.Cleanup(func() { _ = original.Close() })
	terms := loan.Terms{Size: int64(len(lentText)), MTime: time.Unix(1e9, 1), Mode: 0o740, Note: "7 c@"}
	lent, err := r.o.Loans().New(r.stage, "link", terms, loan.Lender{Original: original, Read: new(atomic.Int64), OnChange: func() {}})
	r.must(err)
	staged := Staged{Entry: "link", Name: name, To: []intake.Recipient{{Queue: testQueue}}, Loan: lent}
	r.must(r.o.Enqueue(disk.WithLongNames(r.stage), []Staged{staged}))
	return r
}

func (r *lendingRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *lendingRig) restart() {
	mustClose(r.t, r.o)
	r.o = r.mustOpen()
}

func (r *lendingRig) fill() {
	r.write(".stage/copy", lentText)
	r.must(r.o.Loans().All()[0].Fill(r.stage, "copy", sha256.Sum256([]byte(lentText))))
}

func TestLoanFollowsItsEntryUntilItIsFilled(t *testing.T) {
	for _, name := range []string{"short", strings.Repeat("long/", 60) + "name"} {
		r := newLendingRig(t, name)
		other := mustQueue(t, r.o, "c@other")
		moved := mustMove(t, mustQueue(t, r.o, testQueue), other, mustTake(t, r.o)...)
		_, err := other.DeadLetter(t.Context(), moved, []Reason{{Code: "refused"}})
		r.must(err)
		r.restart()
		_, err = r.o.DeadLetters().Retry(t.Context(), AllDead, func(Dead) bool { return true })
		r.must(err)

		it := mustTake(t, r.o)[0]
		want(t, "name", it.Name, name)
		want(t, "note", r.o.Loans().All()[0].Note, "7 c@")
		if it.Shared() || !it.IsExecutable() || !it.MTime.Equal(time.Unix(1e9, 1)) {
			t.Errorf("the item differs from its terms: %+v", it)
		}
		if _, err := it.queue.Borrow(it); !errors.Is(err, loan.ErrPending) {
			t.Fatalf("a loan without its original: %v", err)
		}
		r.fill()
		want(t, "content", mustReadIn(t, it.queue, it), lentText)
		mustFinishIn(t, it.queue, it)
		want(t, "loans", len(r.o.Loans().All()), 0)
	}
}

func TestOnlyBorrowReadsAnOriginal(t *testing.T) {
	r := newLendingRig(t, "a")
	it := mustTake(t, r.o)[0]
	f, err := it.queue.Borrow(it)
	r.must(err)
	defer func() { _ = f.Close() }()
	content, err := io.ReadAll(f)
	r.must(err)
	want(t, "content", string(content), lentText)
	if _, err := it.queue.Open(it); !errors.Is(err, loan.ErrPending) {
		t.Fatalf("Open: %v", err)
	}
	want(t, "the need for a copy", r.o.Loans().All()[0].Status().NeedsCopy, true)
}

func TestWithdrawalOutlastsARestart(t *testing.T) {
	r := newLendingRig(t, "a")
	r.must(r.o.Loans().All()[0].Withdraw(r.stage, "scratch"))
	r.restart()
	it := mustTake(t, r.o)[0]
	if _, err := it.queue.Borrow(it); !errors.Is(err, loan.ErrWithdrawn) {
		t.Fatalf("Borrow: %v", err)
	}
}

func TestUnpackLeavesALoanInItsQueue(t *testing.T) {
	r := newLendingRig(t, "a")
	mustClose(t, r.o)
	if _, err := Unpack(t.Context(), Config{Dir: r.path}); !errors.Is(err, loan.ErrPending) {
		t.Errorf("Unpack: %v", err)
	}
	r.o = r.mustOpen()
	want(t, "files", len(mustTake(t, r.o)), 1)
}
