//go:build unix

package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// faultInbox opens an inbox whose disk and ledger commits go through fd.
func faultInbox(dir string, fd *disktest.Disk, change ...func(*Config)) (*Inbox, error) {
	return openTestInbox(dir, append(change, func(c *Config) {
		c.Subdirectories = !c.Numbered
		c.seams.resumeFrom = cmp.Or(c.seams.resumeFrom, 8)
		if c.seams.openDir == nil {
			c.seams.openDir = fd.Open
		}
		c.seams.retryAfter = cmp.Or(c.seams.retryAfter, time.Millisecond)
		c.seams.syncfsMinFiles = 2
		c.seams.commit = func(write func() error) error {
			if err := fd.Step("commit", "ledger.db"); err != nil {
				return err // nothing was written
			}
			if err := write(); err != nil {
				return err
			}
			return fd.Step("committed", "ledger.db") // in doubt: it was written
		}
	})...)
}

// sentItem is one item of a scenario and the result that its sender received.
type sentItem struct {
	key, name, text string
	acked           bool // the sender has a receipt
	inDoubt         bool // the last result was ErrInDoubt
	publishedAs     string
}

// scenario uploads items of every kind and records the results.
type scenario struct {
	t         *testing.T
	dir       string
	items     []*sentItem
	hasReader bool // a consumer removes each file after its receipt
}

func (sc *scenario) item(key, name, text string) *sentItem {
	for _, it := range sc.items {
		if it.text == text {
			return it
		}
	}
	it := &sentItem{key: key, name: name, text: text}
	sc.items = append(sc.items, it)
	return it
}

// recordResult records the result of an upload.
func (sc *scenario) recordResult(it *sentItem, r spool.Receipt, err error) {
	if d, ok := errors.AsType[*spool.DeliveredError](err); ok {
		r, err = d.Receipt, nil
	}
	if _, ok := errors.AsType[*spool.SettledError](err); ok && it.acked {
		return
	}
	// An item without an idempotency key stays in doubt forever. Any other item stays in doubt
	// while the inbox is unavailable.
	it.inDoubt = errors.Is(err, spool.ErrInDoubt) || it.inDoubt && (it.key == "" || errors.Is(err, spool.ErrUnavailable))
	if err != nil {
		return
	}
	if it.acked && it.key != "" && it.publishedAs != r.PublishedAs {
		sc.t.Errorf("%s: two receipts have different names, %q and %q", it.text, it.publishedAs, r.PublishedAs)
	}
	it.publishedAs = r.PublishedAs
	if !it.acked && sc.hasReader {
		if err := os.Remove(filepath.Join(sc.dir, r.PublishedAs)); err != nil {
			sc.t.Errorf("%s: receipt, but no file: %v", it.text, err)
		}
		for dir := filepath.Dir(it.publishedAs); dir != "."; dir = filepath.Dir(dir) {
			_ = os.Remove(filepath.Join(sc.dir, dir)) // if it is empty
		}
	}
	it.acked = true
}

func (sc *scenario) send(in *Inbox, it *sentItem) {
	if it.key == "" && (it.acked || it.inDoubt) {
		return // each plain arrival is a new file
	}
	r, err := put(in, arrival(it.key, it.name, it.text), it.text)
	sc.recordResult(it, r, err)
}

// run uploads all items. An error for one item does not stop the others.
func (sc *scenario) run(in *Inbox) {
	sc.send(in, sc.item(testID(1), "a.x", "text one"))
	sc.send(in, sc.item(testID(2), "a.x", "text two"))
	sc.send(in, sc.item("", "plain", "text three"))
	sc.send(in, sc.item("foreign key", "f", "text four"))
	sc.sendInParts(in, sc.item(testID(3), "large", "a text that comes in two parts"))
	if sc.items[0].acked {
		in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
	}
	sc.sendTogether(in, sc.item(testID(4), "sub/deep/g", "text five"), sc.item(testID(5), "g", "text six"))
	sc.send(in, sc.item(testID(6), "empty", ""))
	sc.sendAll(in, sc.item(testID(7), "sub/h", "text seven"), sc.item(testID(8), "a.x/h", "text eight"), sc.item("", "i", "text nine"),
		sc.item(testID(9), "f", "text ten"), sc.item(testID(10), "g", "text eleven"))
}

// sendInParts interrupts the upload after the first half and resumes it.
func (sc *scenario) sendInParts(in *Inbox, it *sentItem) {
	a, half := arrival(it.key, it.name, it.text), len(it.text)/2
	s, err := in.Begin(a)
	if err != nil {
		sc.recordResult(it, spool.Receipt{}, err)
		return
	}
	if _, err := s.Write([]byte(it.text[:half])); err != nil {
		_ = s.Drop()
		sc.recordResult(it, spool.Receipt{}, err)
		return
	}
	_ = s.Keep()
	p, err := in.Progress(it.key)
	if err != nil {
		p.Offset = 0
	}
	s, err = in.Resume(a, p.Offset)
	if err != nil {
		sc.recordResult(it, spool.Receipt{}, err)
		return
	}
	if _, err := s.Write([]byte(it.text[p.Offset:])); err != nil {
		_ = s.Drop()
		sc.recordResult(it, spool.Receipt{}, err)
		return
	}
	r, err := s.Publish()
	sc.recordResult(it, r, err)
}

// sendTogether publishes items concurrently, so that they can share a group.
func (sc *scenario) sendTogether(in *Inbox, items ...*sentItem) {
	var jobs []*sentItem
	var stagings []spool.Staging
	for _, it := range items {
		s, err := in.Begin(arrival(it.key, it.name, it.text))
		if err != nil {
			sc.recordResult(it, spool.Receipt{}, err)
			continue
		}
		if _, err := s.Write([]byte(it.text)); err != nil {
			_ = s.Drop()
			sc.recordResult(it, spool.Receipt{}, err)
			continue
		}
		jobs, stagings = append(jobs, it), append(stagings, s)
	}
	type answer struct {
		i   int
		r   spool.Receipt
		err error
	}
	answers := make(chan answer)
	for i, s := range stagings {
		go func() {
			r, err := s.Publish()
			answers <- answer{i, r, err}
		}()
	}
	for range stagings {
		a := <-answers
		sc.recordResult(jobs[a.i], a.r, a.err)
	}
}

// sendAll publishes items as a batch, which shares one syncfs.
func (sc *scenario) sendAll(in *Inbox, items ...*sentItem) {
	var jobs []*sentItem
	var stagings []spool.Staging
	for _, it := range items {
		if it.key == "" && (it.acked || it.inDoubt) {
			continue
		}
		s, err := in.Begin(arrival(it.key, it.name, it.text))
		if err != nil {
			sc.recordResult(it, spool.Receipt{}, err)
			continue
		}
		if _, err := s.Write([]byte(it.text)); err != nil {
			_ = s.Drop()
			sc.recordResult(it, spool.Receipt{}, err)
			continue
		}
		jobs, stagings = append(jobs, it), append(stagings, s)
	}
	for i, p := range in.PublishAll(stagings) {
		sc.recordResult(jobs[i], p.Receipt, p.Err)
	}
}

// check compares the inbox with the results that the senders received. If the parameter again is
// true, the items have been resent, and every item with an idempotency key must have a receipt.
func (sc *scenario) check(when string, again bool) {
	sc.t.Helper()
	count := map[string]int{}
	for f := range strings.SplitSeq(sc.mustList(), "\n") {
		if f != "" {
			_, text, _ := strings.Cut(f, "=")
			count[text]++
		}
	}
	for _, it := range sc.items {
		n := count[it.text]
		delete(count, it.text)
		wantN := 0
		if it.acked && !sc.hasReader {
			wantN = 1
		}
		switch {
		case it.acked && n != wantN:
			sc.t.Errorf("%s: %q has a receipt and is in the inbox %d times, want %d", when, it.text, n, wantN)
		case !it.acked && !it.inDoubt && n != 0:
			sc.t.Errorf("%s: %q was rejected but is in the inbox", when, it.text)
		case !it.acked && it.inDoubt && n > 1:
			sc.t.Errorf("%s: %q is in the inbox %d times", when, it.text, n)
		case again && it.key != "" && !it.acked:
			sc.t.Errorf("%s: %q never got a receipt", when, it.text)
		}
	}
	for text := range count {
		sc.t.Errorf("%s: %q is in the inbox and was never sent", when, text)
	}
}

func (sc *scenario) mustList() string {
	var b strings.Builder
	err := filepath.WalkDir(sc.dir, func(path string, de fs.DirEntry, err error) error {
		if err == nil && de.Name() == relayDir {
			return fs.SkipDir
		}
		if err != nil || de.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		fmt.Fprintf(&b, "%s=%s\n", de.Name(), text)
		return err
	})
	if err != nil {
		sc.t.Fatal(err)
	}
	return b.String()
}

// finish opens the inbox without faults and resends the items that have no receipt.
func (sc *scenario) finish(fd *disktest.Disk, when string) {
	sc.t.Helper()
	for round := range 2 {
		in, err := faultInbox(sc.dir, fd)
		if err != nil {
			sc.t.Fatalf("%s: reopen: %v", when, err)
		}
		sc.check(when+", reopened", false)
		for _, it := range sc.items {
			if it.key != "" && !it.acked {
				sc.send(in, it)
			}
		}
		sc.check(fmt.Sprintf("%s, sent again in round %d", when, round), true)
		// In the second round the sender repeats every item. No file may be published again.
		if round == 1 {
			for _, it := range sc.items {
				if it.key != "" && it.key != testID(1) { // item 1 is settled
					sc.send(in, it)
				}
			}
			sc.check(when+", all sent again", true)
		}
		mustClose(sc.t, in)
		stage, err := os.ReadDir(filepath.Join(sc.dir, relayDir, stageDir))
		if err != nil || len(stage) != 0 && round == 1 {
			sc.t.Errorf("%s: left in stage/: %v, %v", when, stage, err)
		}
	}
}

// countOps runs the scenario without a fault and returns its disk operations.
func countOps(t *testing.T, change ...func(*Config)) []disktest.Op {
	t.Helper()
	fd := disktest.New(t)
	sc := &scenario{t: t, dir: disktest.MemDir(t)}
	in, err := faultInbox(sc.dir, fd, change...)
	if err != nil {
		t.Fatal(err)
	}
	sc.run(in)
	mustClose(t, in)
	sc.check("without a fault", true)
	return fd.Ops()
}

// TestEveryDiskOperationFails fails each disk operation in turn. It also fails the following
// operations, so that recovery fails too. No rejected file may appear, and no file with a receipt
// may be lost or duplicated.
func TestEveryDiskOperationFails(t *testing.T) {
	t.Parallel()
	ops := countOps(t)
	for i, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, more := range []int{0, 2, 9} {
			for n := range disktest.Steps(t, len(ops)+1, 13, 4*i+more) {
				when := fmt.Sprintf("%v at op %d and %d more", cause, n, more)
				fd := disktest.New(t)
				fd.FailAt(n, cause, more)
				runFault(t, fd, nil, when)
				if t.Failed() {
					t.Fatalf("%s; ops: %v", when, ops[max(0, n-3):min(n+1, len(ops))])
				}
			}
		}
	}
}

// TestKillAtEveryStepThenPowerCut simulates a kill before each disk operation. The next process
// recovers and issues receipts, and then the power is cut.
func TestKillAtEveryStepThenPowerCut(t *testing.T) {
	t.Parallel()
	ops := countOps(t)
	for n := range disktest.Steps(t, len(ops)+1, 3, 0) {
		when := fmt.Sprintf("killed at op %d", n)
		fd := disktest.New(t)
		fd.FailAt(n, disktest.ErrPowerCut)
		sc := &scenario{t: t, dir: disktest.MemDir(t)}
		in, err := faultInbox(sc.dir, fd)
		if err == nil {
			sc.run(in)
			_ = in.Close() // releases the descriptors and the lock of the killed process
		}
		fd.Revive()
		if in, err = faultInbox(sc.dir, fd); err != nil {
			t.Fatalf("%s: reopen: %v", when, err)
		}
		sc.check(when+", reopened", false)
		for range 2 {
			sc.run(in)
		}
		fd.CutPower()
		_ = in.Close()
		fd.Restore(nil, sc.dir)
		sc.finish(fd, when+", then power cut")
		if t.Failed() {
			t.Fatalf("%s; ops: %v", when, ops[max(0, n-3):min(n+1, len(ops))])
		}
	}
}

// TestPowerCutAtEveryStep cuts the power before each disk operation. Either all unsynced changes
// are lost, or a random part of them survives.
func TestPowerCutAtEveryStep(t *testing.T) {
	t.Parallel()
	ops := countOps(t)
	for seed, stride := range []int{1, 11, 11} {
		for n := range disktest.Steps(t, len(ops)+1, stride, 5*seed) {
			when := fmt.Sprintf("power cut at op %d, seed %d", n, seed)
			fd := disktest.New(t)
			fd.FailAt(n, disktest.ErrPowerCut)
			var rng *rand.Rand
			if seed > 0 {
				rng = rand.New(rand.NewPCG(uint64(seed), uint64(n)))
			}
			runFault(t, fd, rng, when)
			if t.Failed() {
				t.Fatalf("%s; ops: %v", when, ops[max(0, n-3):min(n+1, len(ops))])
			}
		}
	}
}

// runFault runs the scenario on a disk with an injected fault, cuts the power, and checks the
// recovery. rng is passed to Restore. If rng is not nil, it also decides whether a consumer removes
// the files.
func runFault(t *testing.T, fd *disktest.Disk, rng *rand.Rand, when string) {
	t.Helper()
	sc := &scenario{t: t, dir: disktest.MemDir(t), hasReader: rng != nil && rng.IntN(2) == 0}
	in, err := faultInbox(sc.dir, fd)
	if err == nil {
		sc.run(in)
		if err := in.Close(); err != nil && !errors.Is(err, disktest.ErrPowerCut) {
			t.Logf("%s: close: %v", when, err)
		}
	}
	fd.Restore(rng, sc.dir)
	if len(sc.items) == 0 { // Open failed; a restart must succeed
		if in, err = faultInbox(sc.dir, fd); err != nil {
			t.Fatalf("%s: open after the fault: %v", when, err)
		}
		sc.run(in)
		mustClose(t, in)
	}
	sc.finish(fd, when)
}
