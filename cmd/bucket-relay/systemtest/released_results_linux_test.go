package systemtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Version 0.4.0 is the first that opens today's journal, and 0.11.0 the first that publishes results.
func TestEarlierEachLeavesCompleteResultsAlone(t *testing.T) {
	withoutResults := releases[slices.Index(releases, thirdRelease):slices.Index(releases, tenthRelease)]
	forReleases(t, withoutResults, func(t *testing.T, rel release) {
		old := rel.binary(t)
		w := newWorld(t)
		in, out := w.mkdir("in"), w.mkdir("out")
		start := func(bin, flag, script string) *process {
			return startProcess(t, filepath.Join(w.dir, "each.log"), bin, nil, "each", in, flag, out, "--", "sh", "-c", script)
		}
		awaitOutputs := func(want ...string) {
			nodetest.Within(t, waitLimit, fmt.Sprint("the outputs ", want), func() (bool, string) {
				got, _ := filepath.Glob(filepath.Join(out, "[^.]*"))
				for i := range got {
					got[i] = filepath.Base(got[i])
				}
				return slices.Equal(got, want), fmt.Sprint(got)
			})
		}

		// The command kills its runner. The test then takes the two steps that precede the publication.
		w.writeFile(filepath.Join(in, "scan"), "pages")
		start(relayBinary(t), "--results", `cd "$RELAY_RESULTS" && touch page-1 page-2 && kill -9 $PPID`).awaitEnd(waitLimit)
		staged, _ := filepath.Glob(filepath.Join(out, ".each", "*", "*.results"))
		inputs, _ := filepath.Glob(filepath.Join(in, ".relay", "each", "try", "1", "*", "scan"))
		if len(staged) != 1 || len(inputs) != 1 {
			t.Fatalf("results %q and inputs %q", staged, inputs)
		}
		complete := filepath.Join(filepath.Dir(staged[0]), "1.scan.files")
		if err := errors.Join(os.Rename(staged[0], complete), os.Remove(inputs[0])); err != nil {
			t.Fatal(err)
		}

		w.writeFile(filepath.Join(in, "order"), "1")
		earlier := start(old, "--out", "cat")
		awaitOutputs("order")
		earlier.stop()
		current := start(relayBinary(t), "--results", "exit 1")
		awaitOutputs("order", "page-1", "page-2")
		current.stop()
	})
}
