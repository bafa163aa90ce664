package systemtest

import (
	"fmt"
	"os"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Files above 64 KiB stay open during their transfer. However many outboxes have such files, both
// nodes must keep descriptors free for other work.
func TestNodesStayWithinALowLimitOfOpenFiles(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const limit, files = 512, 800
	w, made := newWorld(t), newSamples(1)
	in, outboxes := w.inbox("c1", "c"), outboxesOf(w, "c", 4)
	for _, o := range outboxes {
		newProducer(t, o.(*outbox).dir, made).dropOf(files, 66_000)
	}
	nodes := []*node{w.node("collector", in), w.node("uploader", outboxes...)}
	for _, n := range nodes {
		n.wrap = []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$@"`, limit), "sh"}
		n.startReady()
	}
	nodetest.Within(t, waitLimit, "all files", func() (bool, string) {
		for _, n := range nodes {
			if open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.cmd.Process.Pid)); err != nil || len(open) > limit*9/10 {
				t.Fatalf("the %s has %d of %d files open (%v)", n.name, len(open), limit, err)
			}
		}
		names, err := os.ReadDir(in.dir)
		return len(names) == made.made()+1, fmt.Sprintf("%d names, with .relay (%v)", len(names), err)
	})
}
