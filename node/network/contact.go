package network

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file describes the members that gossip reaches, but whose raft is silent or slow. Each member gossips its own
// state of raft, so all members know it, with or without a leader. Unlike the leader's view, that report outlasts a
// change of leader. A voter is silent if no leader has reached it for 5 s. The silence counts only while a leader
// exists, and is a problem after absenceGrace.

// raftHealth returns the part of raft's status that a member gossips.
func raftHealth(st consensus.Status) membership.RaftHealth {
	return membership.RaftHealth{NoContact: st.NoContact, NoDisk: st.NoDisk, SlowSyncMS: uint16(min(st.SlowSync, time.Minute).Milliseconds())}
}

// silentVoter is a running voter that has no raft contact with the leader. It adds no redundancy.
type silentVoter struct {
	id, name  string
	raft      string // host:port
	noDisk    bool   // it has suspended raft because of its disk
	since     time.Time
	hasLasted bool // this process has known of the silence for absenceGrace
}

// findSilentVoters returns the silent voters among the survivors, sorted by name. Call it only if there is a leader.
func findSilentVoters(survivors []survivor, gossip map[string]membership.Member) (found []silentVoter) {
	for _, s := range survivors {
		g := gossip[s.id]
		hasNoLog := !consensus.Role(g.Role).InRaft() // no leader has ever reached it
		if s.isVoter && (g.RaftHealth.NoContact || hasNoLog) {
			found = append(found, silentVoter{id: s.id, name: s.name, raft: g.Raft(), noDisk: g.RaftHealth.NoDisk})
		}
	}
	return found
}

func (v silentVoter) remedy() message.Text {
	if v.noDisk {
		return message.Format("the disk of its data_dir is full or does not work, so %s", askStatus(survivor{name: v.name}))
	}
	return message.Format("allow TCP connections from the other members to the raft port of %s, %s", message.Member(v.name), v.raft)
}

func (v silentVoter) condition() spool.Condition {
	reason := fmt.Sprintf("member %s runs, but has had no raft contact with the leader since %s", v.name, formatTime(v.since))
	out := spool.Waiting(spool.CodeAbsent, reason, v.remedy())
	out.Since = v.since
	return out
}

// ownSilence reports whether this node is a silent voter.
func (c census) ownSilence() (silentVoter, bool) {
	i := slices.IndexFunc(c.silent, func(v silentVoter) bool { return v.id == c.self })
	if i < 0 {
		return silentVoter{}, false
	}
	return c.silent[i], true
}

// leaderlessRemedy returns the remedy for a member that knows no leader, or nil if the census shows no cause.
func (c census) leaderlessRemedy() message.Text {
	if !c.hasQuorum() || c.voters == 0 {
		return c.quorumRemedy()
	}
	if own, isSilent := c.ownSilence(); isSilent {
		return own.remedy()
	}
	return message.Format("if this persists, %s", c.delayRemedy())
}

// delayRemedy returns the remedy for a quorum that runs, but elects no leader or commits too slowly.
func (c census) delayRemedy() message.Text {
	var slow []message.Subject
	for _, s := range c.survivors {
		if s.isVoter && s.hasBadDisk {
			slow = append(slow, message.Member(s.name))
		}
	}
	if len(slow) > 0 {
		return message.Format("check the disk of data_dir on %s, which is slow, full or failing; %s has the details",
			list(slow), message.RunOnMember("health"))
	}
	if c.voters == 1 {
		return message.Of("check that the only voter is reachable, and check the load on its disk and processors")
	}
	return message.Of("check that the members reach each other's raft and HTTP ports, and check the load on their disks and processors; " +
		"for round trips above 200 ms, raise network.raft_multiplier")
}

// diskNote describes the disk of a running member for the health report. It returns "" for a healthy disk.
func diskNote(g membership.Member) string {
	switch {
	case !g.Reachable():
		return ""
	case g.RaftHealth.NoDisk:
		return "the disk of data_dir is full or does not work"
	case g.RaftHealth.SlowSyncMS > 0:
		return fmt.Sprintf("slow disk: recent syncs in data_dir took about %d ms", g.RaftHealth.SlowSyncMS)
	}
	return ""
}

// addRaftNotes adds the bad disks and the silent voters to the nodes of a health report.
func addRaftNotes(nodes []httpapi.NodeHealth, gossip []membership.Member, silent []silentVoter) {
	notes := map[string]string{}
	for _, g := range gossip {
		notes[g.NodeID] = diskNote(g)
	}
	for _, v := range silent {
		notes[v.id] = strings.TrimSuffix("no raft contact with the leader; "+notes[v.id], "; ")
	}
	for i, n := range nodes {
		if note := notes[n.NodeID]; note != "" {
			nodes[i].Reason = strings.TrimPrefix(n.Reason+"; "+note, "; ")
		}
	}
}
