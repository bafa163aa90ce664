package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestReleasedCollectorGetsEachCopiedVersionOnce(t *testing.T) {
	forEachRelease(t, func(t *testing.T, rel release) {
		released := rel.binary(t)
		w := newWorld(t)
		copied := w.mkdir("copied")
		in, out := w.inbox("in", "c"), w.outbox("out", "c", fmt.Sprintf("copy: %q", copied))
		up, down := w.node("up", out), w.node("down", in)
		write := func(name, content string) { w.writeFile(filepath.Join(copied, name), content) }
		consume := func(name, content string) {
			t.Helper()
			path := filepath.Join(in.dir, name)
			nodetest.Within(t, waitLimit, name+" in the inbox", func() (bool, string) {
				got, err := os.ReadFile(path)
				return string(got) == content, fmt.Sprintf("%q, %v\n%s", got, err, up.tail())
			})
			out.awaitEmpty(waitLimit)
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
		}
		write("kept", "one")
		write("changed", "monday")
		down.bin = released
		down.startReady()
		up.startReady()
		consume("kept", "one")
		consume("changed", "monday")

		up.stop()
		write("kept", "one")
		write("changed", "tuesday")
		up.startReady()
		consume("changed", "tuesday")
		write("new", "two")
		consume("new", "two")

		up.stop()
		if repeated, err := filepath.Glob(filepath.Join(in.dir, "[^.]*")); err != nil || len(repeated)+len(out.dead()) > 0 {
			t.Errorf("repeated files %v, dead letters %v, error %v", repeated, out.dead(), err)
		}
		if got := listFiles(t, copied); !slices.Equal(got, []string{"changed", "kept", "new"}) {
			t.Errorf("the copied directory has %v", got)
		}
	})
}

// The remedy is under "Dead letters" in failures.md.
func TestReleasedInboxRejectsACopiedVersionWithAnEarlierTime(t *testing.T) {
	t.Parallel()
	released := fifthRelease.binary(t)
	w := newWorld(t)
	copied := w.mkdir("copied")
	in, out := w.inbox("in", "c", "on_conflict: replace"), w.outbox("out", "c", fmt.Sprintf("copy: %q", copied))
	up, down := w.node("up", out), w.node("down", in)
	source, published := filepath.Join(copied, "list"), filepath.Join(in.dir, "list")
	awaitContent := func(content string) {
		t.Helper()
		nodetest.Within(t, waitLimit, content+" in the inbox", func() (bool, string) {
			got, err := os.ReadFile(published)
			return string(got) == content, fmt.Sprintf("%q, %v\n%s", got, err, up.tail())
		})
		out.awaitEmpty(waitLimit)
	}
	w.writeFile(source, "monday")
	down.bin = released
	down.startReady()
	up.startReady()
	awaitContent("monday")

	up.stop()
	w.writeFile(source, "restored")
	if err := os.Chtimes(source, time.Time{}, time.Now().Add(-time.Hour)); err != nil {
		t.Fatal(err)
	}
	up.startReady()
	up.awaitMatch("spools", "stuck: the outbox has dead letters", "dead ls")
	up.awaitMatch("dead ls", "list .*newer.*newer-there")
	if err := os.Remove(published); err != nil {
		t.Fatal(err)
	}
	up.command("dead", "retry", "--all")
	awaitContent("restored")
}
