package systemtest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var archivedOrder = map[string]int{
	"in-ordered/*.a-second":                 1,
	"in-ordered/.relay/each/ordered":        1,
	"in-ordered/.relay/each/blocked":        1,
	"in-ordered/.relay/each/dead/*.a-first": 2, // the file and its reason
}

const heldBehindDead = `holds back .* behind \d+\.a-first`

// releasedOrder is the numbered inbox in the archive. The release's `each --ordered` was killed while it held back
// a-second behind the dead letter a-first.
type releasedOrder struct{ *node }

func newReleasedOrder(w *world) releasedOrder {
	return releasedOrder{w.node("ordered", w.outbox("ordered", "ordered"), w.inbox("ordered", "ordered", "numbered: true"))}
}

func (o releasedOrder) startEach(w *world, bin string, command ...string) *process {
	args := []string{"each", o.inboxes[0].dir, "--ordered", "--key", `^(\w+)-`, "--"}
	return startProcess(w.t, filepath.Join(w.dir, "each-ordered.log"), bin, nil, append(args, command...)...)
}

func makeReleasedOrder(w *world) {
	o := newReleasedOrder(w)
	o.bin = previousBinary(w.t)
	o.startReady()
	each := o.startEach(w, o.bin, "sh", "-c", "exit 65")
	w.store(o.outboxes[0], "a-first")
	o.awaitMatch("dead ls", "a-first")
	w.store(o.outboxes[0], "a-second")
	o.awaitMatch("spools", heldBehindDead)
	each.kill()
	o.stop()
}

// The current version keeps the ordering key blocked until the dead letter is retried, and continues the numbers.
func TestReleasedOrderIsKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		o := newReleasedOrder(w)
		o.startReady()
		w.store(o.outboxes[0], "a-third")
		o.awaitMatch("trace a-third", `holds it back behind \d+\.a-first`) // only the release's journal says so

		runLog := filepath.Join(w.dir, "runs")
		w.writeFile(runLog, "")
		awaitRuns := func(want string) {
			nodetest.Within(t, waitLimit, "the runs "+want, func() (bool, string) {
				got := strings.Join(strings.Fields(mustRead(t, runLog)), " ")
				return got == want, got
			})
		}
		o.startEach(w, relayBinary(t), "sh", "-c", `echo "${RELAY_NAME#*.}" >>"$0"`, runLog)
		w.store(o.outboxes[0], "b-first")
		awaitRuns("b-first")
		o.awaitMatch("spools", heldBehindDead)
		retry(t, o.node, "000000000001.a-first")
		awaitRuns("b-first a-first a-second a-third")
	})
}
