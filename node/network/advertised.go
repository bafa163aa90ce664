package network

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// advertiseInterval is the time between two comparisons of advertise with the machine's addresses.
	advertiseInterval = 15 * time.Second
	// advertiseGrace is how long peers have to reach a member after its address has left the machine. Members query
	// each other every 30 s.
	advertiseGrace = 45 * time.Second
)

// advertiseWatch detects that a member's setting advertise no longer leads to its machine.
//
// The watch cannot test the address by dialing it, because many NAT routers do not loop back.
//
// A foreign address is normal behind NAT, and so are peers that are all switched off. The watch therefore reports only
// an address that the machine once had, which the node's identity records. If a peer reaches the member after the loss,
// the address is forwarded or not needed, and the watch deletes that record. Safe for concurrent use.
type advertiseWatch struct {
	member *Member

	mu        sync.Mutex
	lost      time.Time    // when the loss was noticed; zero if there is none
	leadsTo   []netip.Addr // not empty while lost is set
	requested time.Time    // of the last request to the advertised host
}

// loop checks the address until ctx ends.
func (w *advertiseWatch) loop(ctx context.Context) {
	host := w.member.cfg.Advertise
	if host == "" || config.IsLoopback(host) {
		return
	}
	tick := time.NewTicker(advertiseInterval)
	defer tick.Stop()
	for {
		if err := w.check(ctx, host); err != nil {
			w.member.log.Debug("cannot record the advertised address; will retry", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (w *advertiseWatch) check(ctx context.Context, host string) error {
	id := w.member.id
	switch at := w.member.machine.Locate(ctx, host); {
	case at.IsUnknown(): // a failure of DNS proves nothing
	case len(at.Own) > 0:
		w.setLost(nil)
		return id.SetOwnAdvertise(host)
	case id.Get().OwnAdvertise != host || w.isReachedAfterLoss():
		w.setLost(nil)
		return id.SetOwnAdvertise("")
	default:
		w.setLost(at.Foreign)
	}
	return nil
}

// setLost records the foreign addresses of the advertised host. nil ends a loss.
func (w *advertiseWatch) setLost(leadsTo []netip.Addr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leadsTo = leadsTo
	if leadsTo == nil {
		w.lost = time.Time{}
	} else if w.lost.IsZero() {
		w.lost = time.Now()
	}
}

// recordRequest records a request to the admin API. Outgoing connections, and therefore gossip's list of live members,
// say nothing about the advertised address.
func (w *advertiseWatch) recordRequest(r *http.Request) {
	host := (&url.URL{Host: r.Host}).Hostname()
	if !strings.EqualFold(host, w.member.cfg.Advertise) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requested = time.Now()
}

// isReachedAfterLoss reports whether the peers still reach the member. Other members need the advertised host, but
// sites may know another address.
func (w *advertiseWatch) isReachedAfterLoss() bool {
	w.mu.Lock()
	lost := w.lost
	isRequested := w.requested.After(lost)
	w.mu.Unlock()
	if lost.IsZero() {
		return false
	}
	m := w.member
	hasOtherMembers := len(m.peer.Servers()) > 1 || len(m.pool.Members()) > 1
	if isRequested || hasOtherMembers {
		return isRequested
	}
	return slices.ContainsFunc(m.sites.List(), func(s httpapi.Site) bool { return s.LastContact.After(lost) })
}

// fault returns a stuck condition if the address is lost and no peer reaches the member. It does not block.
func (w *advertiseWatch) fault() spool.Condition {
	w.mu.Lock()
	lost := w.lost
	leadsTo := w.leadsTo
	w.mu.Unlock()
	hasLasted := !lost.IsZero() && time.Since(lost) >= advertiseGrace
	if !hasLasted || w.isReachedAfterLoss() || !w.member.HasOtherNodes() {
		return spool.Condition{}
	}
	host := w.member.cfg.Advertise
	cause := "is no longer an address of this machine"
	repair := "give this machine the address " + host + " again"
	if _, err := netip.ParseAddr(host); err != nil {
		cause = fmt.Sprintf("resolves to %s and no longer to this machine", leadsTo[0])
		repair = "make " + host + " resolve to this machine again"
	}
	c := spool.Stuck(spool.CodeNetwork, fmt.Sprintf("no other node reaches this member at its `advertise` address %s, which %s", host, cause),
		message.Format("%s. Otherwise set `advertise` to the new address and restart %s; then correct `network.servers` on each site "+
			"that reaches no other member, and restart that site", repair, message.ThisNode()))
	c.Since = lost
	return c
}

// WatchAddress wraps the admin API, whose requests show whether other nodes reach a member at its advertised address.
func (n *Network) WatchAddress(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m, _ := n.parts(); m != nil {
			m.advertise.recordRequest(r)
		}
		api.ServeHTTP(w, r)
	})
}
