package each

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// splitWords makes a result of each word of the input.
const splitWords = `for word in $(cat "$1"); do echo "$RELAY_NAME" $(cat "$1") >"$2.$word"; done`

// putCopied publishes a version of a copied file in the inbox.
func (w *fixture) putCopied(name string, version uint64, content string) {
	w.t.Helper()
	input := spool.InputID(spool.NewFileID([]byte(name)))
	origin := spool.Origin{
		Root:     input,
		Input:    input,
		Branch:   spool.Trunk,
		Version:  spool.Version{Position: spool.Position{Run: 1, Seq: version}},
		IsCopied: true,
		First:    spool.Input{Sender: "nas", Path: name},
	}
	PutTracked(w.t, w.in, name, content, origin.TagLine(name, "videos"))
}

// processCopied processes a version of a copied file, and waits for the given outcome.
func (w *fixture) processCopied(name string, version uint64, content string, want Outcome) {
	w.t.Helper()
	w.results = nil
	w.putCopied(name, version, content)
	w.runUntil(name + " " + string(want))
}

func TestResultsOfACopiedFileAreVersionsInAPlainDirectory(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, splitWords)
	w.processCopied("a.mkv", 1, "mp4 srt nfo", Done)
	nodetest.MustWrite(t, filepath.Join(w.out, "a.nfo"), "edited")
	w.processCopied("a.mkv", 3, "mp4 jpg", Done)
	current := []string{"a.jpg=a.mkv mp4 jpg", "a.mp4=a.mkv mp4 jpg", "a.nfo=edited"}
	wantFiles(t, "results of the newer version", tree(t, w.out), current...)

	w.processCopied("a.mkv", 2, "mp4 older", Done)
	w.processCopied("a.mkv", 3, "mp4 repeated", Done)
	w.processCopied("a.avi", 4, "mp4", DeadLettered)
	w.processCopied("a.mkv", 5, "mp4 nfo", DeadLettered)
	wantFiles(t, "results after an older version, a repeat and two conflicts", tree(t, w.out), current...)
	for _, d := range w.dead() {
		if d.Code != codeResultName || !strings.Contains(d.Reason, w.out) {
			t.Errorf("got %+v", d)
		}
	}
	staged, _ := filepath.Glob(filepath.Join(w.out, stageDir, "*", "*")) // the pattern is valid
	wantFiles(t, "staged outputs", staged)
}

func TestEmptiedInputReplacesItsResults(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, splitWords)
	w.cfg.KeepEmpty = true
	w.processCopied("a.txt", 1, "one two", Done)
	w.processCopied("a.txt", 2, "", Done)
	wantFiles(t, "results of the empty version", tree(t, w.out), "a.txt=")
	w.processCopied("a.txt", 3, "three", Done)
	wantFiles(t, "results of the next version", tree(t, w.out), "a.three=a.txt three")
}

func TestVersionIsPublishedWholeAndOnceThroughAFaultAtEveryStep(t *testing.T) {
	for how, fault := range faults() {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			everyStep(t, 20, strideFor(how, 3), func(t *testing.T, d *disktest.Disk, n int) int {
				w := newResultsFixture(t, `for word in $(cat "$1"); do echo $(cat "$1") $$ >"$2.$word"; done`)
				w.cfg.Tries = 10
				w.processCopied("a", 1, "mp4 nfo", Done)
				w.results = nil
				w.cfg.seams.open = d.Open
				w.putCopied("a", 2, "mp4 jpg")
				d.FailAt(n, fault)
				w.runWhile(func() bool { return !slices.Contains(w.outcomes(), "a done") })
				changes := w.restart(d, how)
				w.runUntilFinished()
				got := tree(t, w.out)
				_, run, _ := strings.Cut(strings.Join(got[:min(1, len(got))], ""), "=mp4 jpg ")
				wantFiles(t, "results", got, "a.jpg=mp4 jpg "+run, "a.mp4=mp4 jpg "+run)
				return changes
			})
		})
	}
}

func TestTwoRunnersPublishVersionsInOneDirectory(t *testing.T) {
	t.Parallel()
	films, stills := newResultsFixture(t, splitWords), newResultsFixture(t, splitWords)
	stills.cfg.Out = films.out
	films.putCopied("a", 1, "mp4")
	films.start()
	films.await("a done")
	stills.processCopied("b", 1, "jpg", Done)
	wantFiles(t, "results", tree(t, films.out), "a.mp4=a mp4", "b.jpg=b jpg")
}

func TestVersionsFollowADirectoryThatIsReplaced(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, splitWords)
	w.putCopied("a", 1, "mp4")
	w.start()
	w.await("a done")
	mustSucceed(t, os.Rename(w.out, w.beside("former")), os.Mkdir(w.out, 0o755))
	w.putCopied("b", 2, "jpg")
	w.await("a done", "b done")
	wantFiles(t, "results", tree(t, w.out), "b.jpg=b jpg")
}

func TestStandardOutputOfACopiedFileIsAVersionUnlessANodeHasTheDirectory(t *testing.T) {
	t.Parallel()
	for mark, want := range map[string][]string{
		"":           {"a=second"},
		queuesPath:   {"a=first", "a~2=second"},
		nodeNamePath: {"a=first", "a~2=second"},
	} {
		w := newFixture(t, "cat")
		w.cfg.Out = w.out
		mustSucceed(t, os.MkdirAll(filepath.Join(w.out, mark), 0o755))
		w.processCopied("a", 1, "first", Done)
		w.processCopied("a", 2, "second", Done)
		wantFiles(t, "outputs beside "+mark, tree(t, w.out), want...)
	}
}

func TestResultsOfAMovedFileGetANumberedDirectoryTogether(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		`: >"$2.html"; : >"$2.css"`:                 "a.css= a.html= a~2/a.css= a~2/a.html= a~3/a.css= a~3/a.html=",
		`mkdir -p site/en; : >site/1; : >site/en/2`: "site/1= site/en/2= site~2/1= site~2/en/2= site~3/1= site~3/en/2=",
		`: >"$2.pdf"`: "a.pdf= a~2.pdf= a~3.pdf=",
	} {
		w := newResultsFixture(t, script)
		for range 3 {
			w.results = nil
			w.put("a.odt")
			w.runUntil("a.odt done")
		}
		wantFiles(t, "results", tree(t, w.out), strings.Fields(want)...)
	}
}
