//go:build linux

package farm

import (
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

func TestCountSeriesSkipsCommentsAndEmptyLines(t *testing.T) {
	const metrics = "# HELP up Running.\n# TYPE up gauge\nup 1\n\nfiles{cluster=\"#1\"} 2\nfiles{cluster=\"b\"} 0"
	if got := countSeries(metrics); got != 3 {
		t.Errorf("got %d series, want 3", got)
	}
}

func TestScaledJobsDivideAmongTheWorkers(t *testing.T) {
	for scale, want := range map[float64]int{1: 40, 0.125: 4, 0.001: 2} {
		c := Comparison{Options: harness.Options{Scale: scale}}
		if got := c.scaled(40); got != want {
			t.Errorf("scale %v gives %d jobs, want %d", scale, got, want)
		}
	}
}

func TestResultsAreVerified(t *testing.T) {
	correct := strings.ToUpper(input("job-00001"))
	for name, test := range map[string]struct {
		results map[string]string
		repeats int
		wantErr string
	}{
		"correct":  {results: map[string]string{"job-00001.out": correct}},
		"repeated": {results: map[string]string{"job-00001.out": correct, "job-00001~2.out": correct}, repeats: 1},
		"wrong":    {results: map[string]string{"job-00001.out": correct[1:]}, wantErr: "wrong content"},
		"missing":  {wantErr: "the result of job-00001"},
	} {
		t.Run(name, func(t *testing.T) {
			b := mustOpenTestbed(t, test.results)
			err := b.awaitResults([]string{"job-00001"})
			if test.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), test.wantErr) {
					t.Errorf("got %v, want an error with %q", err, test.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if repeats, err := b.countRepeats(); err != nil || repeats != test.repeats {
				t.Errorf("got %d repeats and %v, want %d", repeats, err, test.repeats)
			}
		})
	}
}

// mustOpenTestbed returns a testbed with the given results, whose waits time out at once.
func mustOpenTestbed(t *testing.T, results map[string]string) *testbed {
	t.Helper()
	w, err := harness.OpenWorkspace(t.Context(), t.TempDir(), 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(w.Path(resultsDir), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range results {
		if err := w.Write(resultsDir+"/"+name, content); err != nil {
			t.Fatal(err)
		}
	}
	return &testbed{Workspace: w, workload: upperCase(smallScript)}
}
