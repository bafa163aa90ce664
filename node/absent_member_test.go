package node

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestQueueForAnAbsentMemberGivesItsRemedy(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		w.awaitOK(w.members...)
		sender, absent := w.members[0], w.members[1]
		absent.stop()
		sender.send(absent, "waits")
		time.Sleep(10 * time.Second)
		queues, err := sender.adminClient().Queues(t.Context())
		w.must(err)
		if len(queues.Queues) != 1 || !strings.HasPrefix(queues.Queues[0].Remedy, "start n2") {
			t.Errorf("got the queues %+v", queues)
		}
	})
}
