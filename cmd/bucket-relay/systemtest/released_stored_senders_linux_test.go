package systemtest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var archivedSenders = map[string]int{
	"in-senders/*.a-second":                 1,
	"in-senders/.relay/each/ordered":        1,
	"in-senders/.relay/each/blocked":        1,
	"in-senders/.relay/each/dead/*.a-first": 2, // the file and its reason
}

// releasedSenders is like releasedOrder for `each --ordered --by-sender`. Only the tags show that node a has sent both files.
type releasedSenders struct {
	*world
	a, b, receiver *node
}

func newReleasedSenders(w *world) releasedSenders {
	return releasedSenders{
		world:    w,
		a:        w.node("sender-a", w.outbox("sender-a", "senders")),
		b:        w.node("sender-b", w.outbox("sender-b", "senders")),
		receiver: w.node("senders", w.inbox("senders", "senders", "numbered: true")),
	}
}

func (s releasedSenders) startEach(bin string, command ...string) *process {
	args := []string{"each", s.receiver.inboxes[0].dir, "--ordered", "--by-sender", "--"}
	return startProcess(s.t, filepath.Join(s.dir, "each-senders.log"), bin, nil, append(args, command...)...)
}

func makeReleasedSenders(w *world) {
	s, bin := newReleasedSenders(w), previousBinary(w.t)
	s.a.bin, s.receiver.bin = bin, bin
	startAll(s.receiver, s.a)
	each := s.startEach(bin, "sh", "-c", "exit 65")
	w.store(s.a.outboxes[0], "a-first")
	s.receiver.awaitMatch("dead ls", "a-first")
	w.store(s.a.outboxes[0], "a-second")
	s.receiver.awaitMatch("spools", heldBehindDead)
	each.kill()
	s.a.stop()
	s.receiver.stop()
}

// The current version holds back only the files of the dead letter's sender, until the dead letter is retried.
func TestReleasedOrderBySenderIsKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		w.restoreTags()
		s := newReleasedSenders(w)
		startAll(s.receiver, s.a, s.b)
		w.store(s.a.outboxes[0], "a-third")
		s.receiver.awaitMatch("trace a-third", `holds it back behind \d+\.a-first`) // only the release's journal says so

		runLog := filepath.Join(w.dir, "runs")
		w.writeFile(runLog, "")
		awaitRuns := func(want string) {
			nodetest.Within(t, waitLimit, "the runs "+want, func() (bool, string) {
				got := strings.Join(strings.Fields(mustRead(t, runLog)), " ")
				return got == want, got
			})
		}
		s.startEach(relayBinary(t), "sh", "-c", `echo "$RELAY_SENDER:${RELAY_NAME#*.}" >>"$0"`, runLog)
		w.store(s.b.outboxes[0], "b-first")
		awaitRuns("sender-b:b-first")
		s.receiver.awaitMatch("spools", heldBehindDead)
		retry(t, s.receiver, "000000000001.a-first")
		awaitRuns("sender-b:b-first sender-a:a-first sender-a:a-second sender-a:a-third")
	})
}
