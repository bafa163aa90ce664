package node

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// blockPorts drops the traffic to the raft and gossip ports of a member. The member can still open connections.
func (r *resident) blockPorts() {
	for _, port := range []string{":10089", ":10090"} {
		r.world.Cut(simnet.Anywhere, r.world.Host(r.name).Addr().String()+port)
	}
}

// memberWarnings returns the reasons and remedies of the member's lasting problems with other members.
func (r *resident) memberWarnings() (text string) {
	for _, p := range r.network.MemberProblems() {
		text += p.Reason + "; " + p.Remedy + "\n"
	}
	return text
}

func (r *resident) wantMemberWarnings(fragments ...string) {
	r.world.t.Helper()
	got := r.memberWarnings()
	for _, want := range fragments {
		if !strings.Contains(got, want) {
			r.world.t.Fatalf("the warnings of %s lack %q:\n%s", r.name, want, got)
		}
	}
	if len(fragments) == 0 && got != "" {
		r.world.t.Fatalf("%s warns:\n%s", r.name, got)
	}
}

func TestMembersWarnOfAVoterThatOnlyOpensConnections(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, leader, followers := newVoters(t)
		blocked, other := followers[0], followers[1]
		blocked.stop()
		blocked.blockPorts()
		blocked.start()
		time.Sleep(40 * time.Second)
		leader.wantMemberWarnings()
		time.Sleep(10 * time.Second)
		gossip := w.Host(blocked.name).Addr().String() + ":10090"
		for range 100 { // no short contact interrupts the warning
			for _, m := range []*resident{leader, other} {
				m.wantMemberWarnings("member "+blocked.name+" is running", "raft port, "+blocked.name+":10089", "gossip port, "+gossip, "no spare voter")
			}
			time.Sleep(250 * time.Millisecond)
		}
		if got := blocked.memberWarnings(); strings.Contains(got, "cannot reach it") {
			t.Errorf("the blocked member blames another member:\n%s", got)
		}

		w.Heal()
		time.Sleep(20 * time.Second)
		for _, m := range w.members {
			m.wantMemberWarnings()
		}
	})
}
