package fleet

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
)

const (
	// sharePause is the shortest time between two requests that share sites with a raft member.
	sharePause = 250 * time.Millisecond
	// sharePausePerMember lengthens the pause for members outside raft, so that the leader sends them at
	// most 100 requests a second.
	sharePausePerMember = 10 * time.Millisecond
)

// sharePeer is a member to which this member sends its records of sites.
type sharePeer struct {
	http        string
	nodeID      string
	incarnation uint64 // a restarted member needs all records again
	pause       time.Duration
}

// Loop saves the sites, and shares them with the members that sharePeers returns, until ctx ends.
func (t *Tracker) Loop(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		t.book.SaveLoop(ctx, t.file(), func() string { return t.cfg.Identity.Get().NetworkID }, t.recordNames)
	})
	wg.Go(func() { t.cfg.Addresses.saveLoop(ctx) })
	wg.Go(func() { t.announceLoop(ctx) })
	running := map[sharePeer]context.CancelFunc{}
	for {
		raft := t.cfg.Raft.Changed()
		gossip := t.cfg.Gossip.Changed()
		members := t.cfg.Gossip.Members()
		t.setEpoch(len(members))
		wanted := t.sharePeers(members)
		for peer, stop := range running {
			if !wanted[peer] {
				stop()
				delete(running, peer)
			}
		}
		for peer := range wanted {
			if running[peer] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[peer] = stop
				send := func(ctx context.Context, records []httpapi.SiteRecord) error {
					return t.cfg.Share(ctx, peer.http, records)
				}
				wg.Go(func() { t.book.ShareLoop(ctx, peer.pause, send) })
				wg.Go(func() {
					t.cfg.Addresses.copyLoop(ctx, func(records []httpapi.AddressRecord) error { return t.cfg.ShareAddresses(ctx, peer.http, records) })
				})
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-raft:
		case <-gossip:
		}
	}
}

// setEpoch records the current leader in the book.
func (t *Tracker) setEpoch(members int) {
	st := t.cfg.Raft.Status()
	epoch := ""
	slack := sharePause
	if !st.Role.InRaft() {
		leader, _ := t.cfg.Leader()
		epoch = leader.NodeID
		slack = followerSharePause(members)
	} else if st.LeaderID != "" || st.Role == consensus.RoleLeader {
		epoch = fmt.Sprint("term ", st.Term)
	}
	t.book.SetEpoch(epoch, 2*slack) // news passes through the distributor
}

func followerSharePause(members int) time.Duration {
	return sharePause + (time.Duration(members) * sharePausePerMember).Truncate(time.Second)
}

// sharePeers returns the members to share the sites with. One member is the distributor: it sends to all others,
// and they send only to it. The distributor is the leader. If there is no leader or it is too old, it is the
// raft member with the lowest id.
func (t *Tracker) sharePeers(members []membership.Member) map[sharePeer]bool {
	self := t.cfg.Identity.Get().NodeID
	var able []membership.Member
	distributor := ""
	for _, one := range members {
		if !one.Reachable() || one.Level < fsm.LevelFleet {
			continue
		}
		able = append(able, one)
		if consensus.Role(one.Role).InRaft() && (distributor == "" || one.NodeID < distributor) {
			distributor = one.NodeID
		}
	}
	if leader, known := t.cfg.Leader(); known && leader.Level >= fsm.LevelFleet {
		distributor = leader.NodeID
	}
	peers := map[sharePeer]bool{}
	for _, one := range able {
		involvesDistributor := distributor == self || distributor == one.NodeID
		if one.NodeID == self || !involvesDistributor {
			continue
		}
		peer := sharePeer{http: one.HTTP(), nodeID: one.NodeID, incarnation: one.Incarnation, pause: sharePause}
		if !consensus.Role(one.Role).InRaft() {
			peer.pause = followerSharePause(len(members))
		}
		peers[peer] = true
	}
	return peers
}
