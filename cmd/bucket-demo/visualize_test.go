package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
)

func newTestVisualize(t *testing.T) (*visualize, *relay) {
	t.Helper()
	r := &relay{name: "n1", dir: t.TempDir()}
	for _, dir := range []string{r.inbox(), r.outbox()} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	v := &visualize{points: page.NewPoints(), log: newLogger(t.Output()), out: map[string]*relay{r.inbox(): r}}
	return v, r
}

// A file stays in the inbox until the next cluster is in mode one. Otherwise every collector would
// get a copy.
func TestVisualizeForwardsOnlyWithModeOne(t *testing.T) {
	v, r := newTestVisualize(t)
	path := mustWrite(t, r.inbox(), "a", reportLine(1))
	if err := v.process(path); err == nil {
		t.Error("forwarded before the cluster was in mode one")
	}
	r.routable.Store(true)
	if err := v.process(path); err != nil {
		t.Fatal(err)
	}
	if got := mustRead(t, filepath.Join(r.outbox(), "a")); got != reportLine(1) {
		t.Errorf("forwarded %q", got)
	}
	if !v.shown.Load() {
		t.Error("not ready after a report")
	}
}

func TestVisualizeDoesNotOverwriteFiles(t *testing.T) {
	v, r := newTestVisualize(t)
	r.routable.Store(true)
	mustWrite(t, r.outbox(), "a", "another file")
	path := mustWrite(t, r.inbox(), "a", reportLine(1))
	if err := v.process(path); err == nil {
		t.Error("forwarded a file whose name exists in the outbox")
	}
	if v.shown.Load() {
		t.Error("charted a file that will be retried")
	}
	if got := mustRead(t, filepath.Join(r.outbox(), "a")); got != "another file" {
		t.Errorf("the file of that name is now %q", got)
	}
	if got := mustRead(t, path); got != reportLine(1) {
		t.Errorf("the file in the inbox is now %q", got)
	}
}

// Invalid lines are left out of the chart, but the file is forwarded unchanged.
func TestVisualizeForwardsInvalidLines(t *testing.T) {
	v, r := newTestVisualize(t)
	r.routable.Store(true)
	content := "not a report\n\n{}\n" + reportLine(2)
	if err := v.process(mustWrite(t, r.inbox(), "a", content)); err != nil {
		t.Fatal(err)
	}
	if got := mustRead(t, filepath.Join(r.outbox(), "a")); got != content {
		t.Errorf("forwarded %q", got)
	}
	if got := reports([]byte(content), newLogger(t.Output())); len(got) != 1 || got[0].Seq != 2 {
		t.Errorf("reports in it: %v", got)
	}
}
