package each

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// useOutbox publishes the outputs in a directory that looks like the outbox of a node.
func (w *fixture) useOutbox() {
	w.cfg.Out = w.out
	mustSucceed(w.t, os.MkdirAll(filepath.Join(w.out, queuesPath), 0o755))
}

func TestChainWaitsForARunnerAndSurvivesAChangeOfTheOutbox(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	long := strings.Repeat("n", 250)
	a, b := w.track("a"), w.track(long)
	w.runUntil("a done", long+" done")
	w.deliverOutput("a")
	w.wantState(a, "pending") // a query must not read the outbox, whose disk may hang
	nodetest.Eventually(t, "the count", func() (bool, string) { c := w.counts(); return c.Outputs == 2, fmt.Sprint(c) })
	w.cfg.Out = ""
	w.start()
	w.awaitState(a, "processed")
	w.wantState(b, "pending")
	if c := w.counts(); c.Outputs != 0 {
		t.Errorf("counts: %+v", c)
	}
	w.deliverOutput(long)
	w.awaitNoNotes()
	w.wantState(b, "processed")
}

func TestInputWithoutOutputIsProcessedAtOnce(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "test $RELAY_ATTEMPT = 2")
	w.useOutbox()
	w.cfg.Empty = EmptyDrop
	f := w.track("a")
	w.runUntil("a again", "a done")
	w.wantState(f, "processed")
}

func TestOutputInheritsThePossibleDuplicateFlag(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	w.track("first")
	PutTracked(t, w.in, "repeat", "repeat", spool.SenderTag+"shop"+spool.DuplicateTag)
	w.put("plain")
	w.runUntil("first done", "repeat done", "plain done")
	for _, name := range []string{"first", "repeat", "plain"} {
		tag, err := readTagAt(filepath.Join(w.out, name))
		if err != nil || spool.PossibleDuplicate(tag) != (name == "repeat") || spool.HopsOf(tag) != "" || (withoutRun(t, tag) == "") != (name == "plain") {
			t.Errorf("%s: tag %q, %v", name, tag, err)
		}
	}
	if links := glob(w.out, stageDir, "*", "*"+linkSuffix); len(links) != 2 {
		t.Errorf("links: %q", links)
	}
}

func TestOutputThatCannotBeFollowedIsReported(t *testing.T) {
	t.Parallel()
	for unsupported, want := range map[string]string{"": notAnOutbox, "link": lacksLinks, "symlink": lacksLinks} {
		t.Run("without "+unsupported, func(t *testing.T) {
			w, d := newFixture(t, "test $RELAY_ATTEMPT = 2 && cat"), disktest.New(t)
			if w.cfg.Out, w.cfg.seams.open = w.out, d.Open; unsupported != "" {
				w.useOutbox()
			}
			d.FailWhen(func(op disktest.Op) error {
				if op.Kind == unsupported {
					return syscall.EPERM
				}
				return nil
			})
			f := w.track("a")
			w.track("b")
			w.start()
			w.await("a again", "a done", "b again", "b done")
			w.wantState(f, "processed")
			wantFiles(t, "outbox", files(t, w.out), "a=a", "b=b")
			if got := w.counts().Chain.Unprotected; got != want || strings.Count(w.errorLog(), want) != 1 {
				t.Errorf("status %q, log %q", got, w.errorLog())
			}
		})
	}
}

func TestOutputOfAMissingOutboxIsLostUntilTheOutboxReturns(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	f := w.track("a")
	w.start()
	w.await("a done")
	mustSucceed(t, os.Rename(w.out, w.beside("unmounted")))
	w.awaitDead("a " + codeOutputLost)
	w.wantState(f, "failed: output lost")
	mustSucceed(t, os.Rename(w.beside("unmounted"), w.out))
	w.awaitState(f, "pending")
	wantFiles(t, "dead letters", glob(w.inJournal(deadDir, "*")))
}

// A copy with rsync -a turns each hard link into a file of its own.
func TestCopiedOutboxDoesNotLookDelivered(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	f := w.track("a")
	w.runUntil("a done")
	mustSucceed(t, os.Remove(filepath.Join(w.out, "a")), os.WriteFile(filepath.Join(w.out, "a"), []byte("a"), 0o644),
		os.Remove(glob(w.out, stageDir, "*", secondWitnessName)[0]))
	w.wantState(f, "pending")
	next := w.track("b")
	w.start()
	w.await("a done", "b done") // renews the witness
	w.deliverOutput("b")
	w.awaitState(next, "processed")
	w.awaitState(f, "failed: output lost")
}

func TestCheckOfManyLinksIsBoundedUnlessOutputsLeave(t *testing.T) {
	t.Parallel()
	const outputs = 4 * chainBatchLinks
	w := newFixture(t, "")
	s, err := openStore(w.in, disk.Open)
	mustSucceed(t, err)
	stage, err := disk.Open(w.out)
	mustSucceed(t, err, renewWitness(stage), stage.Close(), os.WriteFile(w.beside("output"), nil, 0o644))
	reads := 0
	c := &chain{store: s, seams: seams{open: func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return &beforeStat{d, func() { reads++ }}, err
	}}}
	for i := range outputs {
		id, n := spool.NewTrackingID(fmt.Append(nil, i)), note{noteOutput, w.out, "a"}
		mustSucceed(t, os.Link(w.beside("output"), filepath.Join(w.out, linkName(id))), writeNote(s.notes, string(id), n))
		c.add(id, n, time.Now())
	}
	if hasMore, err := c.checkSome(t.Context()); !hasMore || err != nil || reads > chainBatchLinks+1 {
		t.Errorf("%d reads, %t, %v", reads, hasMore, err)
	}
	for _, link := range glob(w.out, "*"+linkSuffix) {
		mustSucceed(t, os.Remove(link), os.WriteFile(link, nil, 0o644))
	}
	if hasMore, err := c.checkSome(t.Context()); hasMore || err != nil || len(glob(w.inJournal(notesDir, "*"))) > 0 {
		t.Errorf("outputs remain: %t, %v", hasMore, err)
	}
	mustSucceed(t, s.close())
}
