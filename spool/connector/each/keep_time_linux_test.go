package each

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOutputsHaveTheTimeOfTheirInputOnlyOnRequest(t *testing.T) {
	t.Parallel()
	taken := time.Date(2019, 5, 6, 7, 8, 9, 0, time.UTC)
	for _, c := range []struct{ keepsTime, hasResults, isOrdered bool }{
		{true, true, false}, {true, false, false}, {true, true, true}, {true, false, true}, {false, true, false}, {false, false, false},
	} {
		w := newFixture(t, "")
		if c.isOrdered {
			w = newOrderedFixture(t, "")
			w.putFrom(1, "a")
		} else {
			w.put("a")
		}
		w.cfg.Command = []string{"sh", "-c", `touch "$0"; echo printed; test -z "$RELAY_RESULTS" || echo >"$RELAY_RESULTS/a"`, "{}"}
		w.cfg.Out = w.out
		w.cfg.HasResults = c.hasResults
		w.cfg.KeepTime = c.keepsTime
		inputs, err := filepath.Glob(filepath.Join(w.in, "*a"))
		mustSucceed(t, err, os.Chtimes(inputs[0], taken, taken))
		w.runUntil(filepath.Base(inputs[0]) + " done")
		info, err := os.Stat(filepath.Join(w.out, "a"))
		if mustSucceed(t, err); info.ModTime().Equal(taken) != c.keepsTime {
			t.Errorf("%+v: the output has the time %s", c, info.ModTime())
		}
	}
}
