package modeltest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

func (m *machine) hasAlarm(code spool.Code) bool {
	return slices.ContainsFunc(m.alarms(), func(p httpapi.ListedProblem) bool { return p.Code == code })
}

func (m *machine) awaitAlarm(code spool.Code) {
	m.world.t.Helper()
	m.world.await("the alarm "+string(code)+" on "+m.name, func() bool { return m.hasAlarm(code) })
}

func TestRevocationsOfBothGenerationsHold(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "before", "after")
		hub, n2, n3 := w.members[0], w.members[1], w.members[2]
		w.must(n2.revoke(w.named("before")))
		w.stop(n2, n3)
		hub.lose()
		hub.restore(hub.backups[0], backup.Options{})
		w.await("the revocation on the restored member", func() bool { return hub.revoke(w.named("after")) == nil })

		w.start(n2, n3) // two of the former three voters could elect a leader
		n2.awaitAlarm(spool.CodeSuperseded)
		n3.awaitAlarm(spool.CodeSuperseded)
		w.await("the older revocation, without an operator", func() bool { return hub.Table().IsRevoked(w.named("before").token) })
		held := n2.drop()
		w.pass(10 * time.Second)
		if w.ledger.received[delivery{held, "hub"}] {
			t.Error("a superseded member has sent a file")
		}
		(&operator{world: w}).repair()
		if !w.ledger.received[delivery{held, "hub"}] {
			t.Error("the member has not sent its file after rejoining")
		}
	})
}

func TestMembersRejoinAfterARecovery(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "shop")
		w.must(w.named("n3").recoverNetwork(true))
		w.named("hub").awaitAlarm(spool.CodeSuperseded)
		(&operator{world: w}).repair()
	})
}

func TestRemediesReplaceALostMajority(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "shop")
		w.named("hub").lose()
		w.named("n2").lose()
		w.ledger.send(w.named("shop"))
		(&operator{world: w, usesBackups: true}).repair()
	})
}

// The member knows the id of its network, so it does not wait as a member with an empty data directory does.
func TestMemberThatFindsNoNetworkToRejoinRaisesAnAlarm(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "shop")
		for _, m := range w.members {
			m.lose()
		}
		n2 := w.named("n2")
		n2.restore(n2.backups[0], backup.Options{Rejoin: true})
		n2.awaitAlarm(spool.CodeNetwork)
		(&operator{world: w}).repair()
	})
}

// Only the site connects the two generations, because the members cannot reach each other.
func TestSiteRevealsANewerGeneration(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "shop")
		hub, n2, n3, shop := w.members[0], w.members[1], w.members[2], w.named("shop")
		w.stop(n2, n3)
		w.must(hub.recoverNetwork(false))
		w.await("the site's new table", func() bool { return shop.Table().Index >= hub.Status().NetworkGeneration })
		hub.stop()
		w.start(n2, n3)
		w.await("the alarm", func() bool {
			return n2.hasAlarm(spool.CodeSuperseded) || n3.hasAlarm(spool.CodeSuperseded)
		})
		(&operator{world: w}).repair()
	})
}

// A paused queue shows the member's condition, and must not keep the remedy that applied when it was paused.
func TestRemedyFollowsTheLossOfTheNewerGeneration(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t)
		hub, n2, n3 := w.members[0], w.members[1], w.members[2]
		hub.stop()
		w.ledger.send(n2)
		w.pass(time.Second)
		n3.stop()
		w.must(hub.recoverNetwork(true))
		n2.awaitAlarm(spool.CodeSuperseded)
		hub.stop()
		w.pass(noticeTime)
		for _, p := range n2.alarms() {
			if !strings.HasPrefix(p.Remedy, "start member hub") {
				t.Errorf("%s %s has the remedy %q", p.Kind, p.Name, p.Remedy)
			}
		}
	})
}
