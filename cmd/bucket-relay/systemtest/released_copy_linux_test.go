package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestReleasedCollectorGetsEachCopiedVersionOnce(t *testing.T) {
	t.Parallel()
	released := previousBinary(t)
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
			return string(got) == content, fmt.Sprintf("%.20q, %v\n%s", got, err, up.tail())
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
	large := strings.Repeat("x", lentSize)
	write("new", large)
	consume("new", large)

	up.stop()
	if repeated, err := filepath.Glob(filepath.Join(in.dir, "[^.]*")); err != nil || len(repeated)+len(out.dead()) > 0 {
		t.Errorf("repeated files %v, dead letters %v, error %v", repeated, out.dead(), err)
	}
	if got := listFiles(t, copied); !slices.Equal(got, []string{"changed", "kept", "new"}) {
		t.Errorf("the copied directory has %v", got)
	}
}
