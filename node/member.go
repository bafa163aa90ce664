package node

import (
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/fleet"
	"github.com/bucket-relay/bucket-relay/node/history"
)

// This file connects the parts that only a member has. They are looked up at each use, because the admin API and the
// collectors can run before the member is open.

// fleetAdmin returns the server of the routes for sites, or why this node has none.
func (n *Node) fleetAdmin() (fleet.Admin, error) {
	m, err := n.network.Member()
	if err != nil {
		return fleet.Admin{}, err
	}
	return fleet.Admin{
		Member: m, Sites: m.Sites(), Orphans: m.Orphans(), Records: access.NewRecords(m), Tokens: n.access.Tokens(), MarkLate: n.expected.MarkLate,
	}, nil
}

// replaceSite implements access.Invitations.ReplaceSite.
func (n *Node) replaceSite(r *admin.Request, site string, req httpapi.SiteReplacement) (httpapi.ReplacedSite, error) {
	sites, err := n.fleetAdmin()
	if err != nil {
		return httpapi.ReplacedSite{}, err
	}
	return sites.ReplaceSite(r, site, req)
}

// recordContact records the poll of a site, and reports whether the site must send its report.
func (n *Node) recordContact(c httpapi.SiteContact) (wantsReport bool) {
	m, err := n.network.Member()
	return err == nil && m.Sites().RecordContact(c)
}

// checkSite rejects the poll of a site with a token that belongs to another network.
func (n *Node) checkSite(r *http.Request, networkID string, isLongPoll bool) error {
	token, grant := n.access.RecordsFor(r)
	if m, err := n.network.Member(); err == nil && token.ID != "" {
		return m.Orphans().CheckVisit(fleet.Visit{Token: token, Grant: grant, Address: httpapi.RemoteIP(r), Network: networkID, IsLongPoll: isLongPoll})
	}
	return nil
}

// recordOtherNetwork records that an upload was meant for a collector of another network.
func (n *Node) recordOtherNetwork(r *http.Request, networkID string) {
	if m, err := n.network.Member(); err == nil {
		m.Orphans().RecordOtherNetwork(n.access.Sender(r).Token, networkID)
	}
}

// recordTransfers passes the deliveries from and to other nodes to the list of sites.
func (n *Node) recordTransfers(events []history.Event) {
	m, err := n.network.Member()
	if err != nil {
		return // only a member lists sites
	}
	for i := range events {
		switch e := &events[i]; e.Kind {
		case history.Received:
			m.Sites().RecordTransfer(e.Peer, e.At, time.Time{})
		case history.Delivered:
			at := e.At
			if e.Retained && e.Repeated { // a restarted sender has asked for the receipt of an earlier delivery
				at = e.Taken
			}
			m.Sites().RecordTransfer(e.Peer, time.Time{}, at)
		}
	}
}
