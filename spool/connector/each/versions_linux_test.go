package each

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

// splitWords makes a result of each word of the input.
const splitWords = `for word in $(cat "$1"); do echo "$RELAY_NAME" $(cat "$1") >"$2.$word"; done`

// processCopied processes a version of a copied file, and waits for the given outcome.
func (w *fixture) processCopied(name string, version uint64, content string, want Outcome) {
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
	w.results = nil
	PutTracked(w.t, w.in, name, content, origin.TagLine(name, "videos"))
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
