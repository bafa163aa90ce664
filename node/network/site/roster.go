package site

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// stableTime is how long an address must work for its next failure to start a new backoff.
const stableTime = time.Minute

// RosterConfig configures a Roster.
type RosterConfig struct {
	NodeID   string
	Servers  []string // network.servers
	OptedOut bool     // see [Roster.SetOptedOut]
	Logger   *slog.Logger
}

// Roster holds the addresses at which a site can reach members, and selects those that the site uses. The addresses of
// network.servers are always among them. Safe for concurrent use.
type Roster struct {
	cfg  RosterConfig
	wake chan struct{} // capacity 1: Loop has something to test or save

	mu        sync.Mutex
	optedOut  bool
	members   []httpapi.MemberAddresses // as last announced
	saved     []httpapi.MemberAddresses // as on the disk
	addresses []*address
	selected  []string
	changed   chan struct{} // closed and replaced when selected changes
	movePoll  bool          // selected has changed, and the polls have not followed yet
	moved     time.Time     // when the polls last left a working server
	polled    []string      // the servers whose polls have failed in this round
	following string        // the server that the polls use, or used until they began to fail
}

// NewRoster returns a Roster with the configured servers.
func NewRoster(cfg RosterConfig) *Roster {
	r := &Roster{cfg: cfg, optedOut: cfg.OptedOut, wake: make(chan struct{}, 1), changed: make(chan struct{})}
	for _, server := range cfg.Servers {
		r.addLocked(server).configured = true
	}
	r.updateLocked()
	return r
}

// Learn takes the addresses that an authenticated member of the site's network announces. An empty list changes
// nothing, because a member that has just started sends none.
func (r *Roster) Learn(members []httpapi.MemberAddresses) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(members) == 0 || slices.EqualFunc(members, r.members, httpapi.MemberAddresses.Equal) {
		return
	}
	r.members = members
	r.applyMembersLocked()
	if !r.optedOut {
		r.cfg.Logger.Info("learned the addresses of the members", "members", members)
	}
}

// SetOptedOut sets whether the site uses only network.servers.
func (r *Roster) SetOptedOut(optedOut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.optedOut = optedOut
	r.applyMembersLocked()
}

// applyMembersLocked adds the announced addresses, and ends the backoff of all tests.
func (r *Roster) applyMembersLocked() {
	for _, a := range r.addresses {
		a.owners = nil
	}
	r.resetTestsLocked()
	count := 0
	for _, m := range r.members {
		for _, announced := range m.URLs {
			server, ok := httpapi.ServerURL(announced)
			count++
			if ok && count <= httpapi.MaxSiteAddresses {
				a := r.addLocked(server)
				a.Learned = true
				if !slices.Contains(a.owners, m.Name) { // a member and its successor have one name
					a.owners = append(a.owners, m.Name)
				}
				if !r.isMemberLocked(a) { // m has taken over the address of a removed member
					a.Member = ""
				}
			}
		}
	}
	r.addresses = slices.DeleteFunc(r.addresses, func(a *address) bool { return !a.configured && r.optedOut })
	if slices.ContainsFunc(r.addresses, (*address).isWithdrawn) {
		for _, a := range r.addresses { // an old result is no reason to give up an address that works now
			if a.result == working && !slices.Contains(r.selected, a.URL) {
				a.result = untested
			}
		}
	}
	r.updateLocked()
}

func (r *Roster) resetTestsLocked() {
	for _, a := range r.addresses {
		a.tests.restart()
	}
}

// Record records the result of a new connection to a server.
func (r *Roster) Record(server string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.findLocked(server)
	if a == nil {
		return
	}
	if changed := r.setResultLocked(a, err); changed {
		r.updateLocked()
	}
}

// setResultLocked reports whether the result has changed.
func (r *Roster) setResultLocked(a *address, err error) bool {
	switch {
	case err == nil && a.result != working:
		a.result = working
	case err != nil && a.result != failing:
		if a.isStable() {
			r.resetTestsLocked() // the member may have moved to an address that has failed so far
		}
		a.result = failing
		a.tests.due = time.Now().Add(a.tests.backoff.Next(retry.Unsupported))
		if !a.configured {
			r.cfg.Logger.Info("cannot reach a member at a learned address", "server", a.URL, "err", dial.Cause(err))
		}
	default:
		return false
	}
	a.since = time.Now()
	return true
}

// updateLocked forgets the withdrawn addresses and selects the servers. A fallback stays until an address works that is
// not withdrawn.
func (r *Roster) updateLocked() {
	replaced := slices.ContainsFunc(r.addresses, func(a *address) bool { return a.result == working && !a.isWithdrawn() })
	r.addresses = slices.DeleteFunc(r.addresses, func(a *address) bool {
		return a.role() == roleObsolete || (a.role() == roleFallback && replaced)
	})
	if next := r.selectLocked(); !slices.Equal(next, r.selected) {
		r.selected = next
		r.movePoll = true
		close(r.changed)
		r.changed = make(chan struct{})
	}
	await.Signal(r.wake)
}

// URLs returns all addresses that the site may dial, the best first.
func (r *Roster) URLs() (urls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.rankedLocked() {
		urls = append(urls, a.URL)
	}
	return urls
}

// Reach returns the site's report of its addresses. It omits the learned addresses that are not on the disk yet.
func (r *Roster) Reach() *httpapi.SiteReach {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := &httpapi.SiteReach{OptedOut: r.optedOut}
	for _, a := range r.addresses {
		isSaved := slices.ContainsFunc(r.saved, func(m httpapi.MemberAddresses) bool { return slices.Contains(m.URLs, a.URL) })
		switch server := strings.TrimRight(a.URL, "/"); {
		case a.isOnlyAnnounced() && !isSaved:
		case a.result == working:
			out.Working = append(out.Working, server)
			out.Members = append(out.Members, a.reaches()...)
		case a.result == failing || r.isOwnLoopback(a):
			out.Failing = append(out.Failing, server)
		}
	}
	slices.Sort(out.Working)
	slices.Sort(out.Failing)
	slices.Sort(out.Members)
	out.Members = slices.Compact(out.Members)
	return out
}

// isOwnLoopback reports whether a member on another host has announced a loopback address, which the site never dials.
func (r *Roster) isOwnLoopback(a *address) bool {
	return isLoopback(a.URL) && !slices.ContainsFunc(r.cfg.Servers, isLoopback)
}

func (r *Roster) findLocked(server string) *address {
	for _, a := range r.addresses {
		if strings.TrimRight(a.URL, "/") == strings.TrimRight(server, "/") {
			return a
		}
	}
	return nil
}

func (r *Roster) addLocked(server string) *address {
	a := r.findLocked(server)
	if a == nil {
		a = &address{URL: server}
		r.addresses = append(r.addresses, a)
	}
	return a
}

func isLoopback(server string) bool {
	u, err := url.Parse(server)
	return err == nil && config.IsLoopback(u.Hostname())
}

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
