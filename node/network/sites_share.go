package network

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/consensus"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/fleet"
	"github.com/bucket-relay/bucket-relay/node/site"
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
	http       string
	nodeID     string
	generation uint64 // a restarted member needs all records again
	pause      time.Duration
}

// openSites loads the saved sites.
func (m *member) openSites() {
	m.sites = fleet.NewBook(m.cfg.Name, m.log)
	if err := m.sites.Load(m.sitesFile(), m.id.Get().NetworkID); err != nil {
		m.log.Warn("cannot read the saved list of sites; waiting for the sites and the other members", "path", m.sitesFile(), "err", err)
	}
}

func (m *member) sitesFile() string { return filepath.Join(m.cfg.DataDir, datadir.SitesFile) }

// sitesLoop saves the sites, and shares them with the members that sharePeers returns.
func (m *member) sitesLoop() {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.sites.SaveLoop(m.ctx, m.sitesFile(), func() string { return m.id.Get().NetworkID }) })
	running := map[sharePeer]context.CancelFunc{}
	for {
		raft, gossip := m.peer.Changed(), m.pool.Changed()
		members := m.pool.Members()
		m.setSitesEpoch(len(members))
		wanted := m.sharePeers(members)
		for peer, stop := range running {
			if !wanted[peer] {
				stop()
				delete(running, peer)
			}
		}
		for peer := range wanted {
			if running[peer] == nil {
				ctx, stop := context.WithCancel(m.ctx)
				running[peer] = stop
				wg.Go(func() { m.shareWith(ctx, peer) })
			}
		}
		select {
		case <-m.ctx.Done():
			return
		case <-raft:
		case <-gossip:
		}
	}
}

// setSitesEpoch tells the book of sites which leader the network has.
func (m *member) setSitesEpoch(members int) {
	st, epoch, slack := m.peer.Status(), "", sharePause
	if !inRaft(st.Role) {
		leader, _ := m.leader()
		epoch, slack = leader.NodeID, followerSharePause(members)
	} else if st.LeaderID != "" || st.Role == consensus.RoleLeader {
		epoch = fmt.Sprint("term ", st.Term)
	}
	m.sites.SetEpoch(epoch, 2*slack) // news passes through the hub
}

func followerSharePause(members int) time.Duration {
	return sharePause + (time.Duration(members) * sharePausePerMember).Truncate(time.Second)
}

// sharePeers returns the members to share the sites with. One member is the hub: it sends to all others,
// and they send only to it. The hub is the leader. If there is no leader or it is too old, the hub is the
// raft member with the lowest id.
func (m *member) sharePeers(members []membership.Member) map[sharePeer]bool {
	self := m.id.Get().NodeID
	var able []membership.Member
	hub := ""
	for _, one := range members {
		if !reachable(one) || one.Level < fsm.LevelFleet {
			continue
		}
		if able = append(able, one); inRaft(one.Role) && (hub == "" || one.NodeID < hub) {
			hub = one.NodeID
		}
	}
	if leader, known := m.leader(); known && leader.Level >= fsm.LevelFleet {
		hub = leader.NodeID
	}
	peers := map[sharePeer]bool{}
	for _, one := range able {
		if one.NodeID == self || hub != self && hub != one.NodeID {
			continue
		}
		peer := sharePeer{http: one.HTTP(), nodeID: one.NodeID, generation: one.Generation, pause: sharePause}
		if !inRaft(one.Role) {
			peer.pause = followerSharePause(len(members))
		}
		peers[peer] = true
	}
	return peers
}

func (m *member) shareWith(ctx context.Context, peer sharePeer) {
	m.sites.ShareLoop(httpapi.WithResponseTime(ctx, site.ResponseTime), peer.pause, func(ctx context.Context, records []httpapi.SiteRecord) error {
		c, err := m.clients.get(peer.http)
		if err != nil {
			return err
		}
		return c.ShareSites(ctx, records)
	})
}
