package fleet

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// This file connects the book to the devices in the grants. Package access admits them.

// isSuperseded reports whether the token of a site's last contact now belongs to another node.
func isSuperseded(table fsm.Table, r httpapi.SiteRecord) bool {
	grant, _ := table.Grant(r.Token)
	return grant.Excludes(r.NodeID)
}

// LastDevices returns the node that has used each token, by token id, whether or not a grant records it. Among several
// nodes it prefers a node with a collector, and then the latest contact.
func (t *Tracker) LastDevices(table fsm.Table) map[string]string {
	devices := map[string]string{}
	entries := t.book.listed(time.Now())
	slices.SortFunc(entries, func(x, y entry) int { return x.Contact.Compare(y.Contact) })
	for _, e := range entries {
		devices[e.Token] = e.NodeID
	}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if keyring.IsClient(c.Node) && !c.IsReservation() {
				devices[c.Token] = c.Node
			}
		}
	}
	collectors := collectorsByNode(table)
	for _, e := range entries {
		if len(collectors[e.NodeID]) > 0 {
			devices[e.Token] = e.NodeID
		}
	}
	return devices
}

// IsConnected reports whether a process of a node seems to be polling a member.
func (t *Tracker) IsConnected(node string) bool {
	b := t.book
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entries[node]
	return e != nil && !b.isSilentLocked(e, time.Now()) && slices.ContainsFunc(e.runs, (*run).isActive)
}

// RecordDevices gives each grant without a device the node that has used its token, as after an upgrade, a restore or an
// adoption. That protects a site while it is off. It also removes the superseded nodes that have no collector left.
func (t *Tracker) RecordDevices(ctx context.Context, records access.Records, table fsm.Table) error {
	devices := t.LastDevices(table)
	for _, g := range table.Grants {
		isOpen := g.Device.Node == "" && !g.IsForWorkers() && !table.IsRevoked(g.Token)
		if node := devices[g.Token]; isOpen && node != "" {
			if err := records.PutDevice(ctx, fsm.DevicePut{Token: g.Token, Device: fsm.Device{Node: node}}); err != nil {
				return err
			}
		}
	}
	collectors := collectorsByNode(table)
	for _, e := range t.book.listed(time.Now()) {
		if isSuperseded(table, e.SiteRecord) && len(collectors[e.NodeID]) == 0 {
			t.recordNames()
			t.book.Remove(e.NodeID)
		}
	}
	return nil
}
