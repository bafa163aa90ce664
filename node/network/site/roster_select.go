package site

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// moveInterval is the shortest time between two moves of the polls from one working server to another. The first poll of
// a server does not wait, and two servers that announce different members can each make the other one the best.
const moveInterval = 10 * time.Second

// Selected returns the servers for the site's tunnels and requests, and a channel that is closed when they change.
// The list is never empty, and the caller must not modify it.
func (r *Roster) Selected() ([]string, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.selected, r.changed
}

// NextPoll returns the server for the next poll, and the number of servers that failing polls visit in turn. last is
// the server of the previous poll, and failed says whether that poll has failed.
func (r *Roster) NextPoll(last string, failed bool) (server string, servers int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ranked := slices.DeleteFunc(r.rankedLocked(), (*address).isUnproven)
	mayMove := r.movePoll && time.Since(r.moved) >= moveInterval
	if mayMove || failed {
		r.movePoll = false
	}
	if !failed {
		r.polled = nil
		isForgotten := r.findLocked(last) == nil
		hasBetter := ranked[0].result == working && ranked[0].URL != last
		if isForgotten {
			last = ranked[0].URL
		} else if mayMove && hasBetter {
			last = ranked[0].URL
			r.moved = time.Now()
		}
		if r.following != last {
			r.following = last
			r.updateLocked()
		}
		return last, len(ranked)
	}
	r.polled = append(r.polled, last)
	for _, a := range ranked {
		if !slices.Contains(r.polled, a.URL) {
			return a.URL, len(ranked)
		}
	}
	r.polled = nil
	return ranked[0].URL, len(ranked)
}

// selectLocked returns two servers, or as many as network.servers has. It takes a learned address only if that leads to
// a further member.
func (r *Roster) selectLocked() (servers []string) {
	ranked := r.rankedLocked()
	if !slices.ContainsFunc(ranked, (*address).extendsServers) {
		return r.cfg.Servers
	}
	if r.isCutOffLocked() {
		// A tunnel can fail while the polls continue. They then visit no other address, and only a tunnel can clear the failure.
		slices.SortStableFunc(ranked, func(a, b *address) int { return trueFirst(a.URL == r.following, b.URL == r.following) })
	}
	reached := map[string]bool{}
	connected := ranked[0].result == working
	for _, a := range ranked {
		switch {
		case len(servers) == max(httpapi.SiteServers, len(r.cfg.Servers)):
			return servers
		case reached[a.target()] && !r.isPreferred(a):
		case r.isSelectableLocked(a, connected):
			servers = append(servers, a.URL)
			reached[a.target()] = true
		}
	}
	return servers
}

// isSelectableLocked reports whether an address is worth a tunnel. connected says whether the best address works.
func (r *Roster) isSelectableLocked(a *address, connected bool) bool {
	switch {
	case a.result == working:
		return true
	case !connected:
		return !a.isUnproven()
	case a.configured && a.result == untested:
		return true
	}
	return a.Verified && r.isMemberLocked(a)
}

// rankedLocked returns the addresses that the site may dial, the best first. Each site ranks the members by a hash of its
// id and their names. A fleet thus spreads evenly, and a new member takes only its share.
func (r *Roster) rankedLocked() []*address {
	ranked := slices.DeleteFunc(slices.Clone(r.addresses), r.isOwnLoopback)
	weight := func(a *address) []byte {
		sum := sha256.Sum256([]byte(r.cfg.NodeID + " " + a.target()))
		return sum[:]
	}
	slices.SortStableFunc(ranked, func(a, b *address) int {
		return cmp.Or(trueFirst(r.isUsable(a), r.isUsable(b)), trueFirst(r.isPreferred(a), r.isPreferred(b)), bytes.Compare(weight(a), weight(b)))
	})
	return ranked
}

// isUsable reports whether an address works, or is preferred and has not failed.
func (r *Roster) isUsable(a *address) bool {
	return a.result == working || (a.result == untested && r.isPreferred(a))
}

// isPreferred reports whether an address is one of several in network.servers. An operator or an invitation has then
// chosen among the members, whereas a single server usually dates from a network of one member.
func (r *Roster) isPreferred(a *address) bool { return a.configured && len(r.cfg.Servers) > 1 }

// isMemberLocked reports whether an address has led to a node that is still a member.
func (r *Roster) isMemberLocked(a *address) bool {
	return slices.ContainsFunc(r.members, func(m httpapi.MemberAddresses) bool { return slices.Contains(a.reaches(), m.Name) })
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
