package systemtest

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts of an archive that are about the state of jobs: a sender's records, a worker's journal, an
// inbox with the option results, and a cancelled file that was never staged.

const (
	releasedBatchDir     = "batch-workers"
	releasedBatchJournal = releasedBatchDir + "/*/jobs/.relay/each"
)

var archivedJobs = map[string]int{
	"out-batcher/.relay/jobs/*":                2,
	"out-batcher/.relay/deletions/*":           1,
	releasedBatchJournal + "/try/1/*/unwanted": 1,
	releasedBatchJournal + "/stop":             1,
	releasedBatchDir + "/*/tmp/*/draft":        2,
	"in-shelf/.relay/stage/held.*":             1,
	"out-press/.relay/queues/*/*.wav":          1,
}

var archivedJobsTexts = map[string][]string{
	"out-batcher/.relay/jobs/*":        {`"settled"`, "no such codec", "too-large"},
	"out-batcher/.relay/deletions/*":   {`"keys"`},
	releasedBatchJournal + "/done":     {"\n"},
	releasedBatchJournal + "/attempts": {`"running"`, `"last_line"`},
	"data-batcher/sites.json":          {`"host"`, `"fixed_options"`},
	"data-foreman/sites.json":          {`"held"`},
	"data-batcher/addresses.json":      {"https://"},
	"data-shelf/history/*":             {`"input"`},
	"in-shelf/.relay/ledger.db":        {`"held":1`, `"branch"`, `"first"`},
	releasedTagsFile:                   {`\n%`, `\n~`, `\n\u0026`},
	"out-unstaged/.copy/log":           {`"name":"cancelled"`},
}

// releasedBatchJob is the command that the release's worker has run. Its $0 is the world's directory.
const releasedBatchJob = `case $RELAY_NAME in
invalid) echo "no such codec" >&2; exit 65 ;;
large) head -c 4096 /dev/zero >"$2.out" ;;
quiet) echo "quiet begun"; until [ -e "$0/go" ]; do sleep 0.05; done ;;
*) touch draft; echo "$RELAY_NAME begun"; exec sleep 30 ;;
esac`

// releasedBatch configures the second farm in the archive. Its only worker was killed, and has had these jobs:
//
//	stopped      was cancelled while it ran
//	invalid      has failed, and only the sender has the error text
//	large        has failed, because the hub has rejected its result
//	quiet        has succeeded without a result, which the sender does not know
//	interrupted  was running in a scratch directory
//	unwanted     was running too, and was cancelled after the kill
func (w *world) releasedBatch() *farm {
	f := &farm{
		world:      w,
		key:        w.secret("batcher.key"),
		jobs:       w.outbox("batcher", "work"),
		results:    w.netInbox("batcher", "done", "max_file_size: 1KiB"),
		invitation: w.secret("batch.invite"),
		scratch:    w.mkdir(releasedBatchDir),
	}
	f.hub = w.member("batcher", f.jobs, f.results)
	withKey(f.key, f.hub)
	return f
}

func makeReleasedBatch(w *world) {
	f := w.releasedBatch()
	f.startReleasedHub()
	worker := f.startWorker("--tries", "2", "--parallel", "2", "--scratch", "--empty", "drop", "--", "sh", "-c", releasedBatchJob, f.dir, "{}", "{result}")
	f.submit("stopped")
	worker.awaitOutput("stopped begun")
	f.hub.ownCommand("queue", "drop", "work", "--cancel", "--running", "--yes")
	f.jobs.awaitEmpty(waitLimit)
	f.submit("invalid", "large")
	f.hub.awaitMatch("dead ls --workers", "no such codec", "too-large")
	for _, job := range []string{"quiet", "interrupted"} {
		f.submit(job)
		worker.awaitOutput(job + " begun")
	}
	f.submit("unwanted")
	f.hub.awaitMatch("jobs", "interrupted begun", "1 waiting")
	nodetest.Within(w.t, waitLimit, "the waiting job at the worker", func() (bool, string) {
		_, err := os.Stat(filepath.Join(f.workerDirs()[0], "jobs", "unwanted"))
		return err == nil, fmt.Sprint(err)
	})
	f.hub.awaitSite(f.workerName(), "a worker", hasWork)
	f.hub.stop()
	w.writeFile(filepath.Join(f.dir, "go"), "")
	worker.awaitOutput("quiet: ")
	worker.awaitOutput("unwanted begun")
	worker.kill()
	f.hub.startReady()
	f.hub.ownCommand("queue", "drop", "work", "--cancel", "--name", "unwanted", "--yes")
	f.hub.stop()
}

// The worker repeats only the interrupted job. A failed job runs only after a retry, and a cancelled job never.
func TestReleasedJobsKeepTheirState(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.12.0", func(t *testing.T, rel release) {
		f := openReleasedFarm(t, rel, (*world).releasedBatch)
		runLog := filepath.Join(f.dir, "runs")
		f.writeFile(runLog, "")
		awaitRuns := (&releasedChain{world: f.world, runLog: runLog}).awaitRuns
		f.hub.startReady()
		f.hub.awaitMatch("dead ls --workers", "no such codec", "too-large") // no worker is running
		worker := f.startWorker("--", "sh", "-c", `echo "$RELAY_NAME" >>"$0"; cp "$1" "$2.out"`, runLog, "{}", "{result}")
		if !strings.Contains(worker.output(), "resuming the directory") {
			t.Fatal(worker.tail())
		}
		f.jobs.awaitClaimed(2)
		awaitRuns("interrupted")

		f.mustRun("dead", "retry", "--workers", "--all")
		f.awaitResults("invalid", "large")
		worker.stop()
		awaitRuns("interrupted", "invalid", "large")
		f.wantOnlyResults("interrupted.out", "invalid.out", "large.out")
		f.wantNoTrace()
	})
}

// releasedShelf is the chain in the archive that ends in an inbox with the option results. That inbox has published the
// result of "film.nfo". It holds one result of "book", and the other has not left the worker.
type releasedShelf struct {
	*world
	author, press, shelf *node
}

func newReleasedShelf(w *world) releasedShelf {
	w.cluster("press", "mode: one", "failover_after: never")
	return releasedShelf{
		world:  w,
		author: w.node("author", w.outbox("author", "press")),
		press:  w.node("press", w.inbox("press", "press", asWorker), w.outbox("press", "shelf")),
		shelf:  w.node("shelf", w.inbox("shelf", "shelf", "results: true")),
	}
}

// startEach starts the worker's consumer. The script's arguments are the job and {result}.
func (s releasedShelf) startEach(bin, script string) *process {
	return startProcess(s.t, filepath.Join(s.dir, "press-each.log"), bin, nil,
		"each", s.press.inboxes[0].dir, "--results", s.press.outboxes[0].dir, "--send-errors", "--", "sh", "-c", script, "sh", "{}", "{result}")
}

func (s releasedShelf) held() []string {
	return slices.DeleteFunc(s.shelf.inboxes[0].staged(), func(name string) bool { return !strings.HasPrefix(name, "held.") })
}

func makeReleasedShelf(w *world) {
	s, bin := newReleasedShelf(w), previousBinary(w.t)
	s.author.bin, s.press.bin, s.shelf.bin = bin, bin, bin
	proxy := newFaultProxy(w.t, s.shelf.inboxes[0], func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".wav") { // the last result, which is too large for a batch
			<-f.repaired
			return
		}
		f.proxy.ServeHTTP(w, r)
	})
	startAll(s.shelf, s.press, s.author)
	each := s.startEach(bin, `cp "$1" "$2.out"; [ "$RELAY_NAME" != book ] || head -c 2000000 /dev/zero >"$2.wav"`)
	w.store(s.author.outboxes[0], "film.nfo")
	s.author.outboxes[0].awaitEmpty(waitLimit)
	w.store(s.author.outboxes[0], "book")
	nodetest.Within(w.t, waitLimit, "a held result", func() (bool, string) {
		held, queued := s.held(), s.press.outboxes[0].claimed()
		return len(held) == 1, fmt.Sprint(held, queued)
	})
	s.author.stop()
	each.stop()
	s.press.kill()
	s.shelf.stop()
	proxy.repair()
}

// openReleasedShelf unpacks the chain. A run expires a week after its latest result, so the held run gets today's date.
func openReleasedShelf(w *world) releasedShelf {
	s := newReleasedShelf(w)
	w.restoreTags()
	w.renewHistory(s.shelf)
	run := strings.Split(s.held()[0], ".")[1]
	w.editLedger(s.shelf.inboxes[0], []byte(run), func(record []byte) {
		today := `"at":"` + time.Now().UTC().Format(time.DateOnly)
		copy(record, regexp.MustCompile(`"at":"[-0-9]{10}`).ReplaceAll(record, []byte(today)))
	})
	return s
}

// The command fails from now on, so the stored results are the only ones.
func TestReleasedHeldResultIsPublishedWithItsRun(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.12.0", func(t *testing.T, w *world) {
		s := openReleasedShelf(w)
		in := s.shelf.inboxes[0]
		s.shelf.startReady()
		if got := inboxNames(t, in); !slices.Equal(got, []string{"film.out"}) {
			t.Errorf("before the run is complete, the inbox has %q", got)
		}
		startAll(s.press, s.author)
		s.startEach(relayBinary(t), "exit 65")
		s.author.outboxes[0].awaitEmpty(waitLimit)
		in.checkStage()
		if got := inboxNames(t, in); !slices.Equal(got, []string{"book.out", "book.wav", "film.out"}) {
			t.Errorf("the inbox has %q", got)
		}
	})
}

func TestReleasedResultKeepsItsInput(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.12.0", func(t *testing.T, w *world) {
		s := openReleasedShelf(w)
		startAll(s.shelf, s.press, s.author)
		s.shelf.awaitMatch("trace film.out", "a result of film.nfo")
		s.startEach(relayBinary(t), `cp "$1" "$2.out"`)
		w.store(s.author.outboxes[0], "film.mkv")
		s.author.awaitMatch("dead ls --workers", "result-name-taken", `a result of "film.nfo"`)
		if got := mustRead(t, filepath.Join(s.shelf.inboxes[0].dir, "film.out")); got != string(storedBody("film.nfo")) {
			t.Errorf("film.out has %q", got)
		}
	})
}

// releasedUnstaged configures the node in the archive that has cancelled a copied file before any inbox ran.
func (w *world) releasedUnstaged() (sender, receiver *node, source string) {
	out, source := w.copiedOutbox("unstaged", "unstaged")
	return w.node("unstaged", out), w.node("absent", w.inbox("absent", "unstaged")), source
}

func makeReleasedUnstaged(w *world) {
	sender, _, source := w.releasedUnstaged()
	w.writeFile(filepath.Join(source, "cancelled"), "cancelled")
	sender.bin = previousBinary(w.t)
	sender.startReady()
	sender.awaitMatch("queue drop unstaged --cancel --yes", "1 ")
	// Unpacking changes the file's times, so the archive needs the digest that follows the provisional one.
	digest := fmt.Sprintf("%x", sha256.Sum256([]byte("cancelled")))
	nodetest.Within(w.t, waitLimit, "the digest", func() (bool, string) {
		log := mustRead(w.t, filepath.Join(sender.outboxes[0].dir, ".copy", "log"))
		return strings.Contains(log, digest[:16]), log
	})
	sender.stop()
}

func TestReleasedCancelledFileWithoutACopyIsNotSent(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.12.0", func(t *testing.T, w *world) {
		sender, receiver, source := w.releasedUnstaged()
		w.writeFile(filepath.Join(source, "new"), "new")
		startAll(receiver, sender)
		receiver.inboxes[0].awaitFile("new")
		_, _ = sender.cli("wait") // fails because of the cancelled file, but only after all others have arrived
		if got := inboxNames(t, receiver.inboxes[0]); !slices.Equal(got, []string{"new"}) {
			t.Errorf("the inbox has %q, want only the new file", got)
		}
	})
}
