package copydir

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

const lentSize = batchBytes + 1

// writeLarge gives the file "large" the size lentSize. It begins with a text, and the rest is a hole.
func (r *rig) writeLarge(text string) {
	r.write("large=" + text)
	r.must(os.Truncate(r.path("large"), lentSize))
	r.must(os.Chtimes(r.path("large"), time.Now(), time.Now()))
}

func digestOfLarge(text string) spool.Digest {
	return sha256.Sum256(append([]byte(text), make([]byte, lentSize-len(text))...))
}

// startLending starts a copier whose targets take originals.
func (r *rig) startLending() {
	adjust := r.adjust
	r.adjust = func(c *Config) {
		adjust(c)
		c.MayLend = func(string) bool { return true }
	}
	r.start()
}

// upload is a queued file that the test sends as the uploader would.
type upload struct {
	*rig
	queue  *outbox.Queue
	item   outbox.Item
	file   *outbox.File
	hasher outbox.Hasher
}

// awaitUpload dequeues the next file of the first target as soon as it is queued, or returns nil.
func (r *rig) awaitUpload() *upload {
	r.Scan()
	for range 400 {
		synctest.Sleep(paceInterval / 10)
		for _, q := range r.box.Queues() {
			if q.Name() != first {
				continue
			}
			if items, _ := q.Dequeue(r.t.Context(), 1); len(items) > 0 { // a fault only delays the file
				return &upload{rig: r, queue: q, item: items[0]}
			}
		}
	}
	return nil
}

// beginLoan writes the file "large", and returns its upload after the first byte.
func (r *rig) beginLoan() *upload {
	r.t.Helper()
	r.write("other=1") // an empty directory proves no deletion
	r.startLending()
	r.want(first, "other=1")
	r.writeLarge("one")
	u := r.awaitUpload()
	if !u.item.IsLent() {
		r.t.Fatal("the file is not lent")
	}
	r.must(u.open())
	_, err := u.hasher.ReadAt(make([]byte, 1), 0)
	r.must(err)
	return u
}

func (u *upload) open() (err error) {
	if u.file, err = u.queue.Borrow(u.item); err == nil {
		u.hasher = u.file.NewHasher()
	}
	return err
}

// end reads the rest of the file, and closes it. Only without an error may an inbox publish it.
func (u *upload) end() (spool.Digest, error) {
	sum, err := u.hasher.Sum()
	u.must(u.file.Close())
	return sum, err
}

func (u *upload) wantEnd(text string) {
	u.t.Helper()
	if sum, err := u.end(); err != nil || sum != digestOfLarge(text) {
		u.t.Fatalf("the upload of %q has ended with the digest %s: %v", text, sum, err)
	}
}

func (u *upload) finish() error {
	errs, err := u.queue.Finish(u.t.Context(), []outbox.Item{u.item})
	return errors.Join(errs[0], err)
}

func (u *upload) drop() error {
	errs, err := u.queue.DropObsolete(u.t.Context(), []outbox.Item{u.item})
	return errors.Join(errs[0], err)
}

func (u *upload) wantWithdrawn() {
	u.t.Helper()
	u.settle()
	if err := u.open(); !errors.Is(err, loan.ErrWithdrawn) {
		u.t.Fatalf("got %v, want a withdrawn loan", err)
	}
	u.must(u.drop())
}

// wantCopy delivers the next file, which must be a private copy.
func (r *rig) wantCopy(text string) spool.ID {
	r.t.Helper()
	u := r.awaitUpload()
	f, err := u.queue.Open(u.item)
	r.must(err)
	content, err := io.ReadAll(f)
	r.must(errors.Join(err, f.Close(), u.finish()))
	if len(content) != lentSize || !bytes.HasPrefix(content, []byte(text)) {
		r.t.Fatalf("the copy has %d bytes and begins with %.3q, want %q", len(content), content, text)
	}
	return u.item.ID
}

func (r *rig) wantAllDelivered() {
	r.t.Helper()
	r.scan()
	r.want(first)
	r.wantAccount(Account{Delivered: Amount{2, lentSize + 1}})
}

func TestLentFileIsSentWithoutACopy(t *testing.T) {
	run(t, func(r *rig) {
		u := r.beginLoan()
		r.wantAccount(Account{Delivered: Amount{1, 1}, ToGo: Amount{1, lentSize}})
		u.wantEnd("one")
		synctest.Sleep(paceInterval / 2) // the receipt is on its way
		r.must(u.finish())
		r.wantAllDelivered()
		for _, op := range r.faults.Ops() {
			if op.Kind == "write" && strings.HasPrefix(op.Name, largePrefix) {
				t.Fatalf("the copier has written a copy: %v", op)
			}
		}

		r.cutPower(nil)
		r.writeLarge("one") // only the recorded digest shows that this is no new version
		r.wantAllDelivered()
	})
}

func TestOriginalThatChangesDuringItsUploadIsNotConfirmed(t *testing.T) {
	for name, change := range map[string]func(r *rig){
		"rewritten": func(r *rig) { r.writeLarge("two") },
		"with its old time": func(r *rig) {
			st, err := os.Stat(r.path("large"))
			r.must(err)
			for isRestamped := false; !isRestamped; { // the ctime follows the real clock
				r.writeLarge("two")
				r.must(os.Chtimes(r.path("large"), st.ModTime(), st.ModTime()))
				now, err := os.Stat(r.path("large"))
				r.must(err)
				isRestamped = now.Sys().(*syscall.Stat_t).Ctim != st.Sys().(*syscall.Stat_t).Ctim
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				u := r.beginLoan()
				change(r)
				if _, err := u.end(); err == nil {
					t.Fatal("the upload was confirmed")
				}
				u.wantWithdrawn()
				r.wantCopy("two")
				r.wantAllDelivered()
			})
		})
	}
}

func TestOriginalThatIsOpenForWritingIsNotConfirmed(t *testing.T) {
	run(t, func(r *rig) {
		u := r.beginLoan()
		writer, err := os.OpenFile(r.path("large"), os.O_WRONLY, 0)
		r.must(err)
		if _, err := u.end(); err == nil {
			t.Fatal("the upload was confirmed")
		}
		u.wantWithdrawn()
		r.must(writer.Close())
		r.wantCopy("one")
		r.wantAllDelivered()
	})
}

func TestCheckpointFollowsAWithdrawnLoan(t *testing.T) {
	run(t, func(r *rig) {
		u := r.beginLoan()
		p := r.NewCheckpoint()
		defer r.closeCheckpoint(p)
		if p.State().Barrier == nil {
			t.Fatal("the checkpoint has not passed the loan, so the test proves nothing")
		}
		r.must(os.Truncate(r.path("large"), 1))
		_, _ = u.end()
		u.wantWithdrawn()
		if b := p.State().Barrier; b != nil && b.IsPassed() {
			t.Fatal("the checkpoint is passed, and the inbox has no version")
		}
		r.want(first, "large=o")
		if s := p.State(); s.Lost != 0 || !s.Barrier.IsPassed() {
			t.Errorf("the checkpoint is not passed: %+v", s)
		}
	})
}

func TestOriginalThatLosesItsNameDuringItsUploadIsDelivered(t *testing.T) {
	for name, remove := range map[string]func(r *rig) error{
		"deleted": func(r *rig) error { return os.Remove(r.path("large")) },
		"renamed": func(r *rig) error { return os.Rename(r.path("large"), r.path(".hidden")) },
		"deleted during its copy": func(r *rig) error {
			r.faults.FailWhen(func(op disktest.Op) error {
				if op.Kind == "write" && strings.HasPrefix(op.Name, largePrefix) {
					_ = os.Remove(r.path("large")) // only the first call succeeds
				}
				return nil
			})
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				u := r.beginLoan()
				r.must(remove(r))
				r.must(u.file.Close())
				u.queue.Return(u.item)
				if id := r.wantCopy("one"); id != u.item.ID {
					t.Errorf("the file has the id %v, want %v", id, u.item.ID)
				}
				r.scan()
				r.wantStatus("no missed file", func(s Status) bool { return s.Missed.N == 0 })
			})
		})
	}
}

func TestOriginalThatIsChangedAndDeletedDuringItsUploadIsMissed(t *testing.T) {
	run(t, func(r *rig) {
		u := r.beginLoan()
		p := r.NewCheckpoint()
		defer r.closeCheckpoint(p)
		r.writeLarge("two")
		r.must(os.Remove(r.path("large")))
		_, _ = u.end()
		u.wantWithdrawn()
		r.wantStatus("a missed file", func(s Status) bool { return s.Missed.N == 1 && s.Account == Account{Delivered: Amount{1, 1}} })
		if lost := p.State().Lost; lost != 1 {
			t.Errorf("the checkpoint has lost %d files, want 1", lost)
		}
	})
}

func TestSlowUploadContinuesWithACopy(t *testing.T) {
	run(t, func(r *rig) {
		u := r.beginLoan()
		synctest.Sleep(2 * paceInterval)
		r.writeLarge("two")
		u.wantEnd("one")
		r.must(u.finish())
		r.wantCopy("two")
	})
}

func TestLoanIsFilledUnderItsID(t *testing.T) {
	for name, interrupt := range map[string]func(u *upload){
		"failed upload": func(u *upload) {
			u.must(u.file.Close())
			u.queue.Return(u.item)
			synctest.Wait()
		},
		"restart": func(u *upload) {
			u.start()
			u.must(u.file.Close())
		},
		"lost receipt and a touch": func(u *upload) {
			u.wantEnd("one")
			u.faults.CutPower()
			u.stop()
			u.writeLarge("one")
			u.cutPower(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				u := r.beginLoan()
				synctest.Sleep(time.Millisecond) // so that a touch changes the time
				interrupt(u)
				if id := r.wantCopy("one"); id != u.item.ID {
					t.Errorf("the file has the id %v, want %v", id, u.item.ID)
				}
				r.wantAllDelivered()
			})
		})
	}
}

func TestSomeFilesAreNeverLent(t *testing.T) {
	for name, prepare := range map[string]func(r *rig){
		"two targets": func(r *rig) {
			r.targets = []string{first, second}
			r.startLending()
		},
		"unready target": func(r *rig) {
			r.adjust = func(c *Config) { c.MayLend = func(string) bool { return false } }
			r.start()
		},
		"markers": func(r *rig) {
			pattern, err := spool.ParsePattern("DONE")
			r.must(err)
			r.adjust = func(c *Config) { c.SendLast = spool.Patterns{pattern} }
			r.startLending()
		},
		"second version": func(r *rig) {
			r.write("large=small")
			r.startLending()
			r.want(first, "large=small")
		},
		"no symbolic links": func(r *rig) {
			r.startLending()
			r.faults.FailWhen(func(op disktest.Op) error {
				if op.Kind == "symlink" {
					return syscall.EPERM
				}
				return nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				prepare(r)
				r.writeLarge("one")
				r.wantCopy("one")
			})
		})
	}
}

// loanInbox publishes each id once, as a collector does.
type loanInbox map[spool.ID]spool.Digest

// receive makes one attempt at the next file, and reports whether there was any. during runs in the middle of the upload.
func (in loanInbox) receive(r *rig, during func()) bool {
	u := r.awaitUpload()
	if u == nil {
		return false
	}
	var sum spool.Digest
	err := u.open()
	if err == nil {
		during()
		sum, err = u.end()
	}
	switch {
	case err == nil:
		in[u.item.ID] = sum
		err = u.finish()
	case errors.Is(err, loan.ErrWithdrawn):
		err = u.drop()
	}
	if err != nil {
		u.queue.Return(u.item)
	}
	return true
}

// The sweep covers a loan that is delivered, a loan that is filled, and a loan that is withdrawn.
func TestFaultAtEveryStepOfALoan(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		name, last string
		during     func(r *rig)
	}{
		{"delivered", "one", func(*rig) {}},
		{"filled", "one", func(r *rig) { synctest.Sleep(2 * paceInterval) }},
		{"withdrawn", "two", func(r *rig) { r.writeLarge("two") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			for step := range disktest.Steps(t, math.MaxInt, 12, 4*i) {
				if isReached := failLoanAt(t, step, c.last, c.during); !isReached {
					break
				}
			}
		})
	}
}

func failLoanAt(t *testing.T, step int, last string, during func(*rig)) (isReached bool) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.startLending()
		left := step
		r.faults.FailWhen(func(op disktest.Op) error {
			if op.Kind == "write" && strings.HasPrefix(op.Name, largePrefix) {
				return nil // the hundreds of writes of a copy are one step
			}
			left--
			if left == 0 {
				return disktest.ErrPowerCut
			}
			return nil
		})
		r.writeLarge("one")
		in := loanInbox{}
		hasRun := false
		in.receive(r, func() {
			hasRun = true
			during(r)
		})
		in.receive(r, func() {})
		r.faults.FailWhen(nil)
		isReached = left <= 0
		if !hasRun {
			during(r)
		}
		r.cutPower(rand.New(rand.NewPCG(uint64(step), 0)))
		for range 5 {
			in.receive(r, func() {})
		}
		published := map[spool.Digest]int{}
		for _, sum := range in {
			published[sum]++
		}
		isWhole := len(in) == published[digestOfLarge("one")]+published[digestOfLarge("two")]
		if !isWhole || published[digestOfLarge(last)] != 1 || published[digestOfLarge("one")] > 1 {
			t.Errorf("after a power cut at step %d, the inbox has %v", step, in)
		}
		r.wantAccount(Account{Delivered: Amount{1, lentSize}})
	})
	return isReached
}
