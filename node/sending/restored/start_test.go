package restored

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// enter moves the member to a generation of the given age.
func (m *member) enter(age time.Duration) {
	m.generation.Store(uint64(time.Now().Add(-age).UnixMicro()))
}

func TestRecoveredMemberHoldsOnce(t *testing.T) {
	runStopped(t, func(m *member) {
		m.start()
		m.stop()
		m.savedIndex = testGeneration
		m.start()
		m.wantHeldAfter(58*time.Second, true)
		m.wantHeldAfter(4*time.Second, false)
		m.stop()
		m.savedIndex = 0 // the table is lost
		m.start()
		m.wantHeldAfter(0, false)
	})
}

func TestRunningMemberHoldsOnlyInAYoungGeneration(t *testing.T) {
	runStopped(t, func(m *member) {
		m.savedIndex = testGeneration // as after an upgrade
		m.start()
		m.wantHeldAfter(time.Second, false)
		m.enter(awaitTime)
		m.wantHeldAfter(time.Second, false)
		if _, err := os.Stat(filepath.Join(m.dir, datadir.RestoreFile)); err == nil {
			t.Error("a member without a hold has written a record")
		}
		for range 2 {
			m.enter(time.Second)
			m.wantHeldAfter(0, true)
			m.wantHeldAfter(58*time.Second, true)
			m.wantHeldAfter(4*time.Second, false)
		}
	})
}

func TestNetworkWithoutSitesIsNotHeld(t *testing.T) {
	runStopped(t, func(m *member) {
		m.list(fsm.ModeAll, "member")
		m.lacksLeader.Store(true)
		m.start()
		m.BeforeForeignTable(fsm.Table{Grants: []fsm.Grant{{Token: "t"}}, Revoked: []string{"t"}})
		m.wantHeldAfter(0, false)

		m.lacksLeader.Store(false)
		m.RecordPoll(shopPoll) // the table has lost the only site
		m.list(fsm.ModeAll, "member", "shop")
		m.wantGapsAfter(2*time.Second, 1)
		m.enter(0)
		m.wantHeldAfter(0, true)
		m.wantGapsAfter(2*time.Second, 1)
	})
}

func TestEarlierTableShowsTheSitesThatAGenerationLacks(t *testing.T) {
	runStopped(t, func(m *member) {
		m.list(fsm.ModeAll, "member")
		m.lacksLeader.Store(true)
		m.start()
		m.Follow(fsm.Table{})
		m.Follow(fsm.Table{Index: 7, Grants: []fsm.Grant{{Token: "t"}}})
		m.wantHeldAfter(0, true)
	})
}

func TestMemberWaitsForAnAdoptionOnAnotherMember(t *testing.T) {
	runMember(t, func(m *member) {
		m.waitsElsewhere.Store(true)
		m.wantHeldAfter(time.Hour, true)
		m.waitsElsewhere.Store(false)
		m.wantHeldAfter(58*time.Second, true)
		m.wantHeldAfter(4*time.Second, false)
	})
}

func TestSiteThatComesFromAnotherMemberIsAwaited(t *testing.T) {
	runMember(t, func(m *member) {
		moved := shopPoll
		moved.Index = testGeneration
		m.RecordPoll(moved)
		m.wantHeldAfter(90*time.Second, true)
		m.list(fsm.ModeAll, "known", "shop")
		m.wantHeldAfter(2*time.Second, false)
	})
}
