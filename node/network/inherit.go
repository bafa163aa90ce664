package network

import (
	"context"
	"errors"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/site"
)

// inherits reports whether a registration comes from the new device of the site that owns a collector.
func (m *Member) inherits(ctx context.Context, put fsm.CollectorPut, old fsm.Collector) bool {
	return put.External && keyring.IsClient(put.Node) && put.Cluster == old.Cluster &&
		m.sites.Inherits(m.peer.FSM().View().Table, old, fleet.Heir{Site: httpapi.SiteOf(ctx), Token: put.Token})
}

// inheritance returns the collectors of a cluster that this node may take over from a former device of its site.
func (c *client) inheritance(ctx context.Context, cluster fsm.ClusterName) (ids []fsm.CollectorID, err error) {
	if !keyring.IsClient(c.id.Get().NodeID) {
		return nil, nil
	}
	err = c.servers.DoUnlessOutage(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		if legacy {
			return nil
		}
		if err := c.host.RegistrationErr(server.Addr()); err != nil {
			return site.Unsent(err)
		}
		got, err := server.Inheritance(ctx, string(cluster))
		ids = slices.DeleteFunc(got.Collectors, func(id fsm.CollectorID) bool { return fsm.CheckIdent(string(id)) != nil })
		return err
	})
	if errors.Is(err, httpapi.ErrNotFound) { // an older member; a derived id still matches if the inbox has the same path
		return nil, nil
	}
	return ids, err
}

// inherit gives a collector that has never been registered the id of its predecessor, whose queued files it
// then receives. The derived id differs from that id if the new device has its inbox at another path. The id
// is stored before it is registered, so that a crash cannot leave the node with a collector that it does not run.
func (r *registrar) inherit(ctx context.Context) error {
	if r.inheritance == nil || r.cfg.ID != "" || r.stored().Port != 0 || r.stored().Former != "" {
		return nil
	}
	ids, err := r.inheritance(ctx, r.cfg.Cluster)
	if err != nil || len(ids) == 0 {
		return err
	}
	if r.onSuccession != nil {
		r.onSuccession()
	}
	if err := r.assignments.adopt(r.cfg.Spool, ids); err != nil {
		return err
	}
	id := r.stored().ID
	if id == r.effective.ID {
		return nil
	}
	r.log.Info("collector takes the id of the site's former device", "collector", r.effective.ID, "next", id)
	r.effective.ID = id
	return r.close(ctx)
}

// adopt gives an inbox the first of ids that no other inbox has, unless it has one of them already.
func (s *assignments) adopt(inbox string, ids []fsm.CollectorID) error {
	return s.Change(func(all map[string]assignment) {
		free := slices.IndexFunc(ids, func(id fsm.CollectorID) bool { return !isAssigned(all, id) })
		if free >= 0 && !slices.Contains(ids, all[inbox].ID) {
			all[inbox] = assignment{ID: ids[free]}
		}
	})
}
