package node

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestFilesFlowWhileTheLeaderIsCutOff(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		shop := w.addSite("shop")
		w.awaitOK(w.members...)
		former := w.awaitLeader(w.members...)
		others := slices.DeleteFunc(slices.Clone(w.members), func(m *resident) bool { return m == former })

		w.Isolate(former.name)
		shop.send(former, "held")
		shop.send(others[0], "up")
		others[1].send(shop, "down")
		former.send(former, "local")
		others[0].await("up")
		shop.await("down")
		former.await("local")
		w.awaitLeader(others...)
		former.wantEmptyInbox()

		w.Heal()
		former.await("held")
		w.awaitLeader(w.members...)
		w.awaitOK(append(w.members, shop)...)
	})
}
