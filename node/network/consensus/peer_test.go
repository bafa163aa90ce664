package consensus

import (
	"runtime/debug"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the simulations produce much garbage on a small heap
	goleak.VerifyTestMain(m)
}

func TestSingleNodeKeepsWhatItCommittedAcrossARestart(t *testing.T) {
	n := newNodes(t, nil)
	p := n.mustForm("n1")
	mustPropose(t, p, "c1")
	n.stop("n1")
	p = n.mustOpen("n1")
	n.mustHave(p, "c1")
	n.mustLead()
	mustPropose(t, p, "c2")
}

// Raft writes the term and the first entry in two separate transactions, so a crash can leave a
// term without a log.
func TestNodeWithTermButNoLogCanBootstrap(t *testing.T) {
	for what, written := range map[string]map[string]uint64{
		"crash during bootstrap":               {store.KeyTerm: 1},
		"vote for a server that was then lost": {store.KeyTerm: 7, "LastVoteTerm": 7},
		"term learned without any entry":       {store.KeyTerm: 3},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNodes(t, NewMemoryNetwork())
				disks := useFaultyDisks(n)
				n.config("n1")
				for key, value := range written {
					if err := disks["n1"].SetUint64([]byte(key), value); err != nil {
						t.Fatal(err)
					}
				}
				memory := n.change
				n.change = func(c *Config) { memory(c); c.Expect = 1 }
				p := n.mustOpen("n1") // bootstraps alone
				n.mustLead()
				mustPropose(t, p, "c1")
				n.stop("n1")
				n.mustHave(n.mustOpen("n1"), "c1")
				n.stop("n1")
			})
		})
	}
}
