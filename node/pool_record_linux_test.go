package node

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// drainRig is a network with the sender s, and the workers a and b without consumers. It starts with the files work.1 and
// work.2 at a, and with b draining.
type drainRig struct {
	*world
	s, a, b *resident
}

// testDrainRig runs a test in simulated time. source is "spool" or "copy".
func testDrainRig(t *testing.T, source string, test func(*drainRig)) {
	t.Parallel()
	if !config.SupportsProcessed(t.TempDir()) {
		t.Skip("the file system has no extended attributes")
	}
	simnet.Test(t, func(t *testing.T) {
		w := &world{Network: simnet.Of(t), t: t}
		key := keyring.NewKey(time.Now()).Secret()
		add := func(name, old, replacement string) *resident {
			w.Host(name).SetDelay(200 * time.Microsecond)
			return w.add(name, key, strings.Replace(fmt.Sprintf(worldMember, name, `"s:10090"`, 3), old, replacement, 1))
		}
		r := &drainRig{world: w, s: add("s", "spool: out", source+": out")}
		r.a = add("a", "cluster: a", "cluster: work, worker: true, max_unfinished: 10, id: a")
		r.b = add("b", "cluster: b", "cluster: work, worker: true, max_unfinished: 10, id: b")
		r.members = []*resident{r.s, r.a, r.b}
		for _, worker := range r.members[1:] { // one file counts as in progress, and stays
			nodetest.MustWrite(t, filepath.Join(worker.dir, "in", "running"), "")
		}
		r.awaitLeader(r.members...)
		time.Sleep(10 * time.Second)
		r.must(r.s.adminClient().Drain(t.Context(), "b"))
		time.Sleep(time.Second)
		mustDrop(t, r.s.dir, "work.1", "one")
		mustDrop(t, r.s.dir, "work.2", "two")
		r.awaitFilesAt(r.a)
		test(r)
	})
}

func (r *drainRig) restart(m *resident) {
	m.stop()
	m.start()
	r.awaitLeader(r.members...)
	time.Sleep(10 * time.Second)
}

func (r *drainRig) awaitFilesAt(worker *resident) {
	r.t.Helper()
	nodetest.Within(r.t, 15*time.Second, "both files at "+worker.name, func() (bool, string) {
		paths, _ := filepath.Glob(filepath.Join(worker.dir, "in", "work.*"))
		return len(paths) == 2, fmt.Sprint(paths)
	})
	time.Sleep(5 * time.Second)
}

// drain leaves only one worker active.
func (r *drainRig) drain(donor, taker *resident) {
	c := r.s.adminClient()
	r.must(c.Drain(r.t.Context(), donor.name))
	r.must(c.Undrain(r.t.Context(), taker.name))
}

func (r *drainRig) move(donor, taker *resident) {
	r.t.Helper()
	r.drain(donor, taker)
	r.awaitFilesAt(taker)
}

func (r *drainRig) process(worker *resident) {
	r.must(os.Remove(filepath.Join(worker.dir, "in", "work.1")))
	r.must(os.Remove(filepath.Join(worker.dir, "in", "work.2")))
	time.Sleep(time.Minute)
}

// wantHistory checks that a node lists each file once, with an inbox and an outcome.
func (r *drainRig) wantHistory(at *resident, f httpapi.HistoryFilter, want string) {
	r.t.Helper()
	var got []string
	_, err := at.adminClient().History(r.t.Context(), f, func(d httpapi.Delivery) error {
		got = append(got, strings.TrimSpace(d.Name+" "+d.Collector+" "+d.Outcome))
		return nil
	})
	slices.Sort(got)
	if err != nil || !slices.Equal(got, []string{"work.1 " + want, "work.2 " + want}) {
		r.t.Errorf("the history has %q, %v; want each file with %q", got, err, want)
	}
}

// wantCountedOnce checks the history and the sender's account.
func (r *drainRig) wantCountedOnce(want string) {
	r.t.Helper()
	r.wantHistory(r.s, httpapi.HistoryFilter{}, want)
	r.wantHistory(r.s, httpapi.HistoryFilter{Outcome: httpapi.AnyOutcome}, want)
	waited, err := r.s.adminClient().Wait(r.t.Context(), httpapi.Wait{Processed: new(false)}, func(httpapi.Waited) {})
	r.must(err)
	if a := waited.Directories[0].Account; a.Delivered != 2 || a.Files() != 2 || a.DeliveredBytes != 6 {
		r.t.Errorf("%s: the account is %+v", want, a)
	}
}

// wantFirstArrivalsInPage checks the records that expectations read. Without them, a move would look like a new file.
func (r *drainRig) wantFirstArrivalsInPage() {
	r.t.Helper()
	page, err := r.a.adminClient().HistoryPage(r.t.Context(), httpapi.HistoryFilter{Match: "work.1"}, "", 10)
	r.must(err)
	if d := page.Deliveries; len(d) != 2 || !d[0].Moved || d[1].Moved {
		r.t.Errorf("the page has %+v", d)
	}
}

// awaitSpools waits until the JSON of a node's spools contains a text.
func (r *drainRig) awaitSpools(at *resident, text string) {
	r.t.Helper()
	nodetest.Within(r.t, 2*time.Minute, text, func() (bool, string) {
		time.Sleep(time.Second)
		spools, err := json.Marshal(at.Spools())
		r.must(err)
		return strings.Contains(string(spools), text), string(spools)
	})
}

func TestMovedFileCountsOnce(t *testing.T) {
	for _, source := range []string{"spool", "copy"} {
		t.Run(source, func(t *testing.T) {
			testDrainRig(t, source, func(r *drainRig) {
				r.move(r.a, r.b)
				r.wantCountedOnce("b pending")
				r.restart(r.s)
				r.wantCountedOnce("b pending")
				r.move(r.b, r.a)
				r.wantCountedOnce("a pending")
				r.restart(r.s)
				r.wantFirstArrivalsInPage()
				r.process(r.a)
				r.wantCountedOnce("a processed")
				r.s.stop()
				r.wantHistory(r.b, httpapi.HistoryFilter{}, "a")
			})
		})
	}
}

func TestTraceShowsEachMove(t *testing.T) {
	testDrainRig(t, "spool", func(r *drainRig) {
		r.move(r.a, r.b)
		r.restart(r.s)
		r.move(r.b, r.a)
		name := "work.1"
		for _, want := range []string{
			"map[a:[received@a withdrawn@a received@a unread@a] b:[received@b withdrawn@b] " +
				"s:[taken delivered@a moved@a@ delivered@b delivered@b moved@b@ delivered@a retained@a]]",
			"map[a:[received@a unread@a] s:[taken delivered@a retained@a]]", // an id names one stay at a worker
		} {
			found, err := r.b.adminClient().Trace(r.t.Context(), name, false)
			r.must(err)
			steps := map[string][]string{}
			for _, s := range found.Steps {
				steps[s.Node] = append(steps[s.Node], s.Step+strings.ReplaceAll(s.Queue+s.To, "work", ""))
			}
			if fmt.Sprint(steps) != want || found.Summary != nil {
				r.t.Fatalf("%s has the steps %v and the summary %+v", name, steps, found.Summary)
			}
			name = found.Steps[0].ID
		}
	})
}

func TestDrainedWorkerLeavesWithoutAProblem(t *testing.T) {
	testDrainRig(t, "spool", func(r *drainRig) {
		r.move(r.a, r.b)
		r.awaitSpools(r.s, `"moved":2`)
		r.must(os.Remove(filepath.Join(r.a.dir, "in", "running")))
		r.must(r.a.adminClient().Leave(r.t.Context()))
		r.a.stop()
		r.members = []*resident{r.s, r.b}
		r.awaitOK(r.s)
		r.restart(r.s)
		r.awaitOK(r.s)
		r.awaitFilesAt(r.b)
		r.process(r.b)
		r.wantCountedOnce("b processed")
		list, err := r.s.adminClient().Queues(r.t.Context())
		if err != nil || slices.ContainsFunc(list.Queues, func(q httpapi.Queue) bool { return q.Collector == "a" }) {
			r.t.Errorf("the queues are %+v, %v", list, err)
		}
	})
}

func TestSpoolsShowAFileThatCannotMove(t *testing.T) {
	testDrainRig(t, "spool", func(r *drainRig) {
		copies, _ := filepath.Glob(filepath.Join(r.s.dir, "out/.relay/queues/*/*work.1"))
		nodetest.MustWrite(r.t, copies[0], "bad")
		r.drain(r.a, r.b)
		r.awaitSpools(r.s, "file work.1 cannot move to another worker")
		r.awaitSpools(r.s, "copy is missing or has changed")
		r.must(os.Remove(filepath.Join(r.a.dir, "in", "work.1")))
		time.Sleep(time.Minute)
		if spools := fmt.Sprint(r.s.Spools()); strings.Contains(spools, "cannot move") {
			r.t.Errorf("the finished file is still reported: %s", spools)
		}
	})
}

func TestRemedyForASilentWorkerSaysThatItsFilesMove(t *testing.T) {
	testDrainRig(t, "spool", func(r *drainRig) {
		r.move(r.a, r.b)
		r.b.stop()
		r.awaitSpools(r.s, "the other workers take them")
	})
}
