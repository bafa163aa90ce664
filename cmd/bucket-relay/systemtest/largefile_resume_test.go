package systemtest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The test cuts the connection three times while a large file is sent: early, late, and during a
// resumed request, whose digest is known in advance. Each cut may cause at most 8 MiB to be sent
// again.
func TestLargeFileResumesAfterADisconnect(t *testing.T) {
	t.Parallel()
	w := newRaceWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	c := newCutProxy(t, in.port)
	in.listed.port = c.port
	up, down := w.node("up", out), w.node("down", in)
	down.startReady()
	up.startReady()
	const size, twice, headers = 48 << 20, 8 << 20, 64 << 10
	name, body := newSamples(1).nextOf(size)
	cuts := []int64{3 << 20, 20 << 20, 13<<20 + 7}
	left := int64(size)
	c.cutAfter(cuts[0])
	newProducer(t, out.dir, newSamples(1)).rename(name, body)
	for i, n := range cuts {
		nodetest.Within(t, waitLimit, "the cut", func() (bool, string) {
			due := c.remaining()
			return due < 0, fmt.Sprintf("%d bytes to go", due)
		})
		left += twice + headers - n
		if i+1 < len(cuts) {
			c.cutAfter(cuts[i+1])
		}
	}
	c.cutAfter(left)
	out.awaitEmpty(waitLimit)
	if c.remaining() < 0 {
		t.Error("more than 8 MiB were sent again for a cut")
	}
	got, err := os.ReadFile(filepath.Join(in.dir, name))
	if err != nil || !bytes.Equal(got, body) {
		t.Errorf("%d bytes arrived, of %d, %v; equal: %v", len(got), len(body), err, bytes.Equal(got, body))
	}
}
