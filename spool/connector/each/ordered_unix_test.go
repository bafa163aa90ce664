//go:build unix

package each

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// newOrderedFixture returns a fixture with a numbered inbox. The key of a file is its first letter.
// The script runs in the parent of the inbox, and each success is appended to the file log there.
func newOrderedFixture(t *testing.T, script string) *fixture {
	t.Helper()
	w := newFixture(t, "")
	w.cfg.Command = []string{"sh", "-c", `cd "$0" || exit; ` + script + "\necho $RELAY_NAME >>log", filepath.Dir(w.in)}
	w.cfg.Ordered, w.cfg.Key, w.cfg.seams.checkInterval = true, "^(.).", 10*time.Millisecond
	if err := os.Mkdir(filepath.Join(w.in, relayDir), 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(w.in, relayDir, spool.NumberedFlag), "")
	return w
}

// putFrom publishes files with consecutive numbers.
func (w *fixture) putFrom(number uint64, names ...string) {
	w.t.Helper()
	for i, name := range names {
		w.put(spool.NumberedName(number+uint64(i), name))
	}
}

func (w *fixture) log() []string {
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(w.in), "log")) // missing before the first success
	return strings.Fields(string(text))
}

func (w *fixture) awaitLog(want ...string) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the log", func() (bool, string) {
		return len(w.log()) >= len(want), fmt.Sprint(w.log(), w.errorLog())
	})
	wantFiles(w.t, "log", w.log(), want...)
}

func (w *fixture) awaitOrderStatus(want OrderStatus) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the status", func() (bool, string) {
		c, err := (&Watch{Inbox: w.in}).Count()
		return c.Order == want, fmt.Sprintf("%+v, %v", c.Order, err)
	})
}

// Files arrive with gaps in their numbers while others fail. The lookahead is far smaller than the backlog.
func TestEachKeyRunsInOrder(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, `case $RELAY_NAME.$RELAY_ATTEMPT in *7.1) exit 1; esac`)
	w.cfg.Parallel, w.cfg.seams.lookahead = 4, 8
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	const total = 120
	for i, number := 0, uint64(1); i < total; i++ {
		if i == total/2 {
			w.start()
		}
		w.putFrom(number, fmt.Sprintf("%c%03d", "aaabcdefgh"[rng.IntN(10)], i))
		number += 1 + uint64(rng.IntN(10)/9)
	}
	nodetest.Eventually(t, "all files", func() (bool, string) { return len(w.log()) == total, fmt.Sprint(w.log(), w.errorLog()) })
	last := map[byte]string{}
	for _, name := range w.log() {
		if name <= last[name[0]] {
			t.Fatalf("%s ran after %s", name, last[name[0]])
		}
		last[name[0]] = name
	}
}

func TestDifferentKeysRunInParallel(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, `test $RELAY_NAME = b1 || until test -s log; do sleep 0.01; done`)
	w.cfg.Parallel = 2
	w.putFrom(1, "a1", "a2", "b1")
	w.start()
	w.awaitLog("b1", "a1", "a2")
}

func TestDeadLetterBlocksOnlyItsKey(t *testing.T) {
	for _, c := range []struct{ name, action string }{{"a1", "retry"}, {"a1", "rm"}, {"a1" + strings.Repeat("x", 230), "retry"}} {
		t.Run(fmt.Sprint(c.action, len(c.name)), func(t *testing.T) {
			t.Parallel()
			w := newOrderedFixture(t, `case $RELAY_NAME in a1*) test -e fixed || exit 65; esac`)
			front := spool.NumberedName(1, c.name)
			w.putFrom(1, c.name, "a2", "b1")
			w.runUntil(front+" set-aside", "000000000003.b1 done")
			w.putFrom(4, "a3", "b2")
			w.put("stray")
			w.start() // the key stays blocked after a restart
			w.awaitLog("b1", "b2")
			skipped := Skipped{1, "stray"}
			w.awaitOrderStatus(OrderStatus{Dead: BlockedKeys{Keys: 1, Files: 2, Front: front, Key: "a"}, Skipped: skipped})
			find, err := Fronts(t.Context(), w.in)
			if err != nil || find("000000000004.a3") != (Front{front, true}) || find("000000000009.b3") != (Front{}) {
				t.Errorf("the file in front of a3 is %+v, %v", find("000000000004.a3"), err)
			}

			nodetest.MustWrite(t, filepath.Join(filepath.Dir(w.in), "fixed"), "")
			act, want := DeadLetters{Inbox: w.in}.Retry, []string{"b1", "b2", c.name, "a2", "a3"}
			if c.action == "rm" {
				act, want = DeadLetters{Inbox: w.in}.Remove, []string{"b1", "b2", "a2", "a3"}
			}
			if err := act(t.Context(), func(Dead) bool { return true }); err != nil {
				t.Fatal(err)
			}
			w.awaitLog(want...)
			w.awaitOrderStatus(OrderStatus{Skipped: skipped})
		})
	}
}

// listedDir intercepts the listings of an inbox.
type listedDir struct {
	disk.Dir
	list func(disk.Dir) (disk.Lister, error)
}

func (d listedDir) Unwrap() disk.Dir           { return d.Dir }
func (d listedDir) List() (disk.Lister, error) { return d.list(d.Dir) }

func (w *fixture) interceptListings(list func(disk.Dir) (disk.Lister, error)) {
	w.cfg.seams.open = func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		if err != nil || path != w.in {
			return d, err
		}
		return &listedDir{d, list}, nil
	}
}

func TestBlockedKeyNeitherFillsTheLookaheadNorCausesListings(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, `test $RELAY_NAME != a0 || exit 1`)
	if runtime.GOOS != "linux" {
		t.Skip("needs file system events")
	}
	w.cfg.Tries, w.cfg.seams.lookahead, w.cfg.seams.checkInterval = 1, 8, time.Hour
	var listings atomic.Int32
	w.interceptListings(func(d disk.Dir) (disk.Lister, error) { listings.Add(1); return d.List() })
	for i := range 100 {
		w.putFrom(uint64(i+1), fmt.Sprint("a", i))
	}
	w.start()
	w.await("000000000001.a0 set-aside")
	var want []string
	for i := range 10 {
		want = append(want, fmt.Sprint("b", i))
		w.putFrom(uint64(101+2*i), fmt.Sprint("a", 100+i), want[i])
		w.awaitLog(want...)
	}
	if n := listings.Load(); n != 2 {
		t.Errorf("the inbox was listed %d times", n)
	}
}

// hidingLister leaves out one name, as a listing may do for a file that arrives while it is read.
type hidingLister struct {
	disk.Lister
	name string
}

func (l hidingLister) Next(n int) ([]disk.Entry, error) {
	entries, err := l.Lister.Next(n)
	return slices.DeleteFunc(entries, func(e disk.Entry) bool { return e.Name == l.name }), err
}

func TestListingThatMissesAnEarlierFileKeepsTheOrder(t *testing.T) {
	for _, during := range []int{1, 2} {
		t.Run(fmt.Sprint("listing ", during), func(t *testing.T) {
			t.Parallel()
			w, listings := newOrderedFixture(t, ""), 0
			w.interceptListings(func(d disk.Dir) (disk.Lister, error) {
				if listings++; listings != during {
					return d.List()
				}
				w.putFrom(5, "a1", "a2")
				l, err := d.List()
				return hidingLister{l, "000000000005.a1"}, err
			})
			w.start()
			w.awaitLog("a1", "a2")
		})
	}
}

// A run without --ordered can leave any files of a key in backoff.
func TestRetryWaitsForAnEarlierFile(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "")
	for _, f := range []string{"1.1.1/000000000004.a4", "2.1.1/000000000003.a3", "3.1.1/000000000002.a2"} {
		path := filepath.Join(w.in, relayDir, journalDir, laterDir, f)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, path, "")
	}
	w.putFrom(1, "a1")
	w.putFrom(5, "a5")
	w.start()
	w.awaitLog("a1", "a2", "a3", "a4", "a5")
}

func TestFileInBackoffIsReportedInFront(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "exit 75")
	w.cfg.Key, w.cfg.seams.backoff = "", backoffFor
	w.putFrom(1, "a1", "b1")
	w.start()
	w.awaitOrderStatus(OrderStatus{Retrying: BlockedKeys{Keys: 1, Files: 1, Front: "000000000001.a1"}})
}

// After a crash a file may run again, but never after its successor. The first file succeeds in
// its second attempt, so that the two files pass through different directories.
func TestCrashAtEveryStepKeepsTheOrder(t *testing.T) {
	for _, out := range []bool{true, false} {
		t.Run(fmt.Sprint("outbox ", out), func(t *testing.T) {
			t.Parallel()
			everyStep(t, 20, 5, func(t *testing.T, d *disktest.Disk, n int) int {
				w := newOrderedFixture(t, `test $RELAY_NAME.$RELAY_ATTEMPT != az.1 || exit 1; printf x`)
				w.cfg.Tries, w.cfg.seams.open, w.cfg.seams.checkInterval = 10, d.Open, 0
				if out {
					w.cfg.Out = w.out
				}
				w.putFrom(1, "az", "aa")
				d.FailAt(n, disktest.ErrPowerCut)
				w.runUntilCrash(3)
				changes := len(d.Ops())
				d.FailWhen(nil)
				d.CutPower()
				d.Restore(nil, w.in, w.out)
				w.runUntilEmpty()
				if got := slices.Compact(w.log()); !slices.Equal(got, []string{"az", "aa"}) {
					t.Errorf("the command saw %v", w.log())
				}
				if out {
					wantFiles(t, "outbox", files(t, w.out), "aa=x", "az=x")
				}
				return changes
			})
		})
	}
}

// An outbox whose node is stopped can order the outputs only by their change times.
func TestOutputsHaveRisingChangeTimes(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "printf x")
	w.cfg.Out = w.out
	var names []string
	for i := 40; i > 10; i-- {
		names = append(names, fmt.Sprint("a", i))
	}
	w.putFrom(1, names...)
	w.runUntilEmpty()
	out, err := disk.Open(w.out)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }()
	var last time.Time
	for _, name := range names {
		st, err := out.Stat(name)
		if err != nil || !st.Changed().After(last) {
			t.Fatalf("%s was published at %v and its predecessor at %v: %v", name, st.Changed(), last, err)
		}
		last = st.Changed()
	}
}

func TestOrderedRejectsWhatItCannotOrder(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"set `numbered: true`":         func(*Config) {},
		"--key: error parsing":         func(c *Config) { c.Key = "(" },
		"no effect without --ordered":  func(c *Config) { c.Ordered, c.Key = false, "a" },
		"combined with --subdirectori": func(c *Config) { c.Subdirectories = true },
	} {
		w := newFixture(t, "true")
		w.cfg.Ordered = true
		change(&w.cfg)
		if err := Run(t.Context(), t.Context(), w.cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// The previous test passes by itself on a file system with fine timestamps. This one moves the time of
// the last publication ahead, as a coarse clock would.
func TestOutputWaitsForTheClock(t *testing.T) {
	t.Parallel()
	for _, hasResults := range []bool{false, true} {
		r := &runner{
			cfg:    Config{Out: disktest.MemDir(t), Ordered: true, HasResults: hasResults, seams: seams{open: disk.Open, maxResults: 1}},
			store:  &store{id: spool.NewSpoolID()},
			status: &status{},
		}
		in := &input{path: "a", try: 1}
		o, err := r.createOutput(in)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = o.outbox.Close() }()
		name := o.names.whole
		if out, ok := o.content.(*results); ok {
			nodetest.MustWrite(t, filepath.Join(out.dirPath(), "result"), "")
			name += "/result"
		}
		if _, err := o.content.inspect(); err != nil {
			t.Fatal(err)
		}
		o.earlierOutputsAt = time.Now().Add(100 * time.Millisecond)
		if err := o.complete(in); err != nil {
			t.Fatal(err)
		}
		if st, err := disk.NewTree(o.outbox.Stage).Stat(name); err != nil || !st.Changed().After(o.earlierOutputsAt) {
			t.Errorf("%s has the time %v, not after %v: %v", name, st.Changed(), o.earlierOutputsAt, err)
		}
	}
}

// acceptAll is a Destination that only succeeds.
type acceptAll struct{ remote.Destination }

func (acceptAll) Check(context.Context) error                           { return nil }
func (acceptAll) Deliver(context.Context, *remote.File) (string, error) { return "", nil }

// A file that returned after a power cut would run after its successor, or be uploaded again.
func TestRemovalOfADoneFileIsSynced(t *testing.T) {
	for _, to := range []remote.Destination{nil, acceptAll{}} {
		w, d := newOrderedFixture(t, ""), disktest.New(t)
		if w.cfg.seams.open = d.Open; to != nil {
			w.cfg.To, w.cfg.Command, w.cfg.Ordered, w.cfg.Key = to, nil, false, ""
		}
		ctx, end := context.WithCancel(t.Context())
		w.cfg.Report = func(Result) { end() }
		w.putFrom(1, "a1")
		if err := Run(ctx, t.Context(), w.cfg); err != nil {
			t.Fatal(err)
		}
		// The test disk cannot undo a removal from a directory that is gone, so look at the steps.
		ops := d.Ops()
		removed := slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Kind == "remove" && op.Name == "000000000001.a1" })
		if removed < 0 || !slices.ContainsFunc(ops[removed:], func(op disktest.Op) bool { return strings.Contains(op.Kind, "sync") }) {
			t.Errorf("destination %v: no sync follows the removal: %v", to, ops)
		}
	}
}
