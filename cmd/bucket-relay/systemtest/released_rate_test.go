package systemtest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A released collector aborts a body that delivers less than 160 KiB in 10 s.
func TestReleasedCollectorGetsAFileAtALowRate(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in, out := w.inbox("in", "c"), w.outbox("out", "c", "rate: 12KB/s")
	up, down := w.node("up", out), w.node("down", in)
	down.bin = releasedBinary(t)
	down.startReady()
	w.writeFile(filepath.Join(out.dir, "photo"), strings.Repeat("x", 150<<10))
	up.startReady()
	out.awaitEmpty(waitLimit)
	if got := listFiles(t, in.dir); len(got) == 0 || len(out.dead()) > 0 {
		t.Errorf("inbox %v, dead letters %v", got, out.dead())
	}
}
