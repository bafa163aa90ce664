package notify

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
)

// newMembers returns the members n1, n2 and so on, which share a webhook and reach each other.
func newMembers(t *testing.T, count int) (members []*fixture) {
	for i := range count {
		members = append(members, newNamedFixture(t, fmt.Sprint("n", i+1)))
	}
	connect(members...)
	return members
}

// connect makes the members reach each other, and no other member.
func connect(members ...*fixture) {
	for _, f := range members {
		var peers []Peer
		for _, other := range members {
			if other != f {
				peers = append(peers, Peer{other.name, func(_ context.Context, webhook string) (httpapi.Notified, error) {
					return other.current.Load().notified(webhook), nil
				}})
			}
		}
		f.with(func() { f.peers = peers })
	}
}

func setAll(members []*fixture, leader string, issues ...health.Issue) {
	for _, f := range members {
		f.with(func() { f.snapshot.Status.Leader, f.snapshot.Issues = leader, issues })
	}
}

// wantSenders lets time pass, and checks the events of all members, as in "n2: warning hub".
func wantSenders(t *testing.T, members []*fixture, d time.Duration, want ...string) {
	t.Helper()
	time.Sleep(d)
	var got []string
	for _, f := range members {
		for _, m := range f.after(0) {
			for _, e := range m.Events {
				got = append(got, fmt.Sprintf("%s: %s %s", m.Node, e.Status, e.Name))
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

var absentHub = health.Subject{Kind: health.KindMember, Name: "hub"}.Issue("absent", spool.Waiting(spool.CodeAbsent, "it is down", "start it"))

func TestOneMemberReportsTheNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		leader, sender string
		prepare        func(members []*fixture)
	}{
		"the leader":                 {"n3", "n3", func([]*fixture) {}},
		"no leader":                  {"", "n1", func([]*fixture) {}},
		"the leader has no webhook":  {"n3", "n1", func(m []*fixture) { m[2].Configure(nil) }},
		"the first has no webhook":   {"", "n2", func(m []*fixture) { m[0].Configure(nil) }},
		"the leader cannot reach it": {"n3", "n1", func(m []*fixture) { m[2].with(func() { m[2].status = http.StatusBadGateway }) }},
		"only the last can reach it": {"n1", "n3", func(m []*fixture) { m[0].Configure(nil); m[1].with(func() { m[1].status = http.StatusBadGateway }) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				members := newMembers(t, 3)
				c.prepare(members)
				setAll(members, c.leader, absentHub)
				wantSenders(t, members, 10*time.Minute, c.sender+": warning hub")
				setAll(members, c.leader)
				wantSenders(t, members, 10*time.Minute, c.sender+": recovered hub")
			})
		})
	}
}

func TestNewLeaderNeitherRepeatsNorOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := newMembers(t, 3)
		setAll(members, "n1", absentHub)
		wantSenders(t, members, 25*time.Second, "n1: warning hub")
		members[0].stop()
		connect(members[1:]...)
		setAll(members, "n3", absentHub)
		wantSenders(t, members, 10*time.Minute)
		worse := absentHub
		worse.Status = spool.StatusStuck
		setAll(members, "n3", worse)
		wantSenders(t, members, 10*time.Minute, "n3: stuck hub")

		members[2].stop() // the next leader has never seen the problem
		setAll(members, "n1")
		members[0].dir = t.TempDir()
		members[0].start()
		connect(members[:2]...)
		wantSenders(t, members, 10*time.Minute, "n2: recovered hub")

		members[2].start() // it has stored the problem
		connect(members...)
		wantSenders(t, members, 10*time.Minute)
	})
}

func TestRecoveryWaitsForAllMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := newMembers(t, 2)
		setAll(members, "n1", absentHub)
		wantSenders(t, members, time.Minute, "n1: warning hub")
		members[1].set()
		wantSenders(t, members, 10*time.Minute)
		members[0].set()
		wantSenders(t, members, 10*time.Minute, "n1: recovered hub")
	})
}
