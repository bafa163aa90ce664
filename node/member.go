package node

import (
	"cmp"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/generation"
	"github.com/bucket-relay/bucket-relay/node/network/release"
	"github.com/bucket-relay/bucket-relay/node/sending/restored"
	"github.com/bucket-relay/bucket-relay/node/status/backupcheck"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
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
		Member:   m,
		Sites:    m.Sites(),
		Orphans:  m.Orphans(),
		Records:  access.NewRecords(m),
		Tokens:   n.access.Tokens(),
		MarkLate: n.expected.MarkLate,
		Waiting:  n.waiting(m),
	}, nil
}

// openBackupCheck returns the monitor of the member's backups.
func (n *Node) openBackupCheck() *backupcheck.Monitor {
	view := func() (fsm.View, error) {
		m, err := n.network.Member()
		if err != nil {
			return fsm.View{}, err
		}
		return m.View(), nil
	}
	return backupcheck.Open(backupcheck.Config{
		Name:       n.cfg.Name,
		ConfigFile: n.cfg.File,
		DataDir:    n.cfg.DataDir,
		Backlog:    n.id.Backlog(),
		View:       view,
		Keys:       func() *keyring.Ring { return n.config().Security.Keys },
		Logger:     n.log,
	})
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
		return m.Orphans().CheckVisit(fleet.Visit{
			Token:      token,
			Grant:      grant,
			Address:    httpapi.RemoteIP(r),
			Network:    networkID,
			IsLongPoll: isLongPoll,
		})
	}
	return nil
}

// checkFollower rejects a poll while this member's table is outdated, and the poll of a site that is too old for reports.
// Otherwise it records the index of a site's table.
func (n *Node) checkFollower(r *http.Request, site, networkID string, index uint64) error {
	if err := n.network.SiteErr(); err != nil {
		return err
	}
	caller := n.access.Identify(r)
	if site == "" && caller.Node != "" { // a site that does not state its id sends no report with its version either
		return release.Error(cmp.Or(caller.Site, "this node"))
	}
	if fsm.CheckIdent(site) == nil {
		n.network.RecordClaim(networkID, generation.Claim{Site: cmp.Or(caller.Site, httpapi.RemoteIP(r)), Token: caller.Token, Index: index})
		token, _ := n.access.RecordsFor(r)
		n.outboxes.Router.Restored.RecordPoll(restored.Poll{Node: site, Index: index, Token: token, Site: caller.Site})
	}
	return nil
}

// restoreLoop follows the return of the sites to a new generation.
func (n *Node) restoreLoop() {
	n.outboxes.Router.Restored.Loop(n.life, func() (restored.Observation, bool) {
		m, err := n.network.Member()
		if err != nil {
			return restored.Observation{}, false
		}
		unadopted, isKnown := m.Orphans().Unadopted()
		return restored.Observation{
			Table:       n.Table(),
			Unadopted:   unadopted,
			Elsewhere:   m.Orphans().UnadoptedElsewhere,
			HasToken:    m.Orphans().HasToken,
			ActiveSince: n.network.Names().ActiveSince,
		}, isKnown
	})
}

// authorizeUpload is access.Control.AuthorizeUpload. It also refuses a sender that is too old.
func (n *Node) authorizeUpload(r *http.Request, right httpapi.Right, cluster string) error {
	if err := n.access.AuthorizeUpload(r, right, cluster); err != nil {
		return err
	}
	return n.network.CheckSender(cmp.Or(n.access.Sender(r).Node, transfer.SenderOf(r.Header)))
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

// reachableMembers implements notify.Config.Peers.
func (n *Node) reachableMembers() (peers []notify.Peer) {
	for _, other := range n.network.OtherMembers() {
		if other.Client != nil && !other.Lost {
			peers = append(peers, notify.Peer{Name: other.Name, Notified: other.Client.Notified})
		}
	}
	return peers
}
