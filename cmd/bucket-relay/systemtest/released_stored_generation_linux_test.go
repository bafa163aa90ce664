package systemtest

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var archivedGenerations = map[string]int{
	"data-recovered/raft/*":            1,
	"data-superseded/raft/*":           1,
	"out-superseded/.relay/queues/*/*": 5,
}

// releasedGenerations configures the two members in the archive that have different generations. The member
// "superseded" has been off since before the other was recovered, and has queued files for it.
func (w *world) releasedGenerations() (recovered, superseded *node) {
	recovered = w.member("recovered", w.netInbox("recovered", "reports"))
	superseded = w.member("superseded", w.outbox("superseded", "reports"))
	joinVia(recovered, superseded)
	return recovered, superseded
}

func makeReleasedGenerations(w *world) {
	recovered, superseded := w.releasedGenerations()
	bin := previousBinary(w.t)
	recovered.bin, superseded.bin = bin, bin
	startAll(recovered, superseded)
	recovered.mustSetCluster("changed", "all")
	superseded.awaitMode("changed", "all")
	superseded.awaitCollector("recovered")
	recovered.kill()
	w.store(superseded.outboxes[0], storedNames("old-")...)
	superseded.outboxes[0].awaitClaimed(5)
	superseded.kill()

	out, err := exec.CommandContext(w.t.Context(), bin, "recover", "--data-dir", recovered.dataDir(), "--yes").CombinedOutput()
	if err != nil {
		w.t.Fatalf("recover: %v\n%s", err, out)
	}
	recovered.startReady()
	recovered.mustSetCluster("changed", "one")
	recovered.stop()
}

func (n *node) storedGeneration() uint64 {
	n.w.t.Helper()
	var identity struct {
		Generation uint64 `json:"network_generation"`
	}
	if err := json.Unmarshal([]byte(mustRead(n.w.t, filepath.Join(n.dataDir(), "node.json"))), &identity); err != nil {
		n.w.t.Fatal(err)
	}
	return identity.Generation
}

// The recovered member keeps its generation and its table. The other member waits for rejoin, and then delivers its files.
func TestReleasedGenerationIsKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		recovered, superseded := w.releasedGenerations()
		unpackReleased(t, rel, w.dir)
		want := recovered.storedGeneration()
		if older := superseded.storedGeneration(); older >= want {
			t.Fatalf("the archive has the generations %d and %d", older, want)
		}

		recovered.startReady()
		superseded.start()
		superseded.awaitMatch("status", "run `(sudo )?bucket-relay rejoin")
		superseded.awaitMatch("rejoin", `cluster changed had mode all`)
		for _, n := range []*node{recovered, superseded} {
			n.awaitMode("changed", "one")
			if got := n.storedGeneration(); got != want {
				t.Errorf("%s has generation %d, want %d", n.name, got, want)
			}
		}
		superseded.outboxes[0].awaitEmpty(waitLimit)
		readInboxOf(t, recovered.inboxes[0].dir, identifyStored, nil).checkIDs(storedNames("old-")...)
	})
}
