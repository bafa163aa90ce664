package network

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// delistedWarningTime is how long the status warns of an inbox that was not in the table when its member returned.
const delistedWarningTime = 72 * time.Hour

// isListed reports whether the leader's table has a collector.
func (n *Network) isListed(ctx context.Context, id fsm.CollectorID) (listed bool, err error) {
	m, err := n.Member()
	if err != nil {
		return false, err
	}
	err = m.Read(ctx,
		func(v fsm.View) { _, listed = v.Table.Collector(id) },
		func(ctx context.Context, c *httpapi.Client) error {
			table, err := c.ClustersConsistent(ctx)
			for _, cluster := range table.Clusters {
				listed = listed || slices.ContainsFunc(cluster.Collectors, func(c httpapi.ClusterCollector) bool { return c.ID == string(id) })
			}
			return err
		})
	return listed, err
}

// checkDelisted runs before a member's first registration. It detects that a collector has left the table while its node
// was down: an operator removed it, or a leader of version 0.6.0 or older did after dead_after.
func (r *registrar) checkDelisted(ctx context.Context) error {
	known := r.stored()
	wasRegistered := known.Port != 0 && known.Former == ""
	if r.isListed == nil || !wasRegistered {
		r.isListed = nil
		return nil
	}
	listed, err := r.isListed(ctx, known.ID)
	if err != nil {
		return err
	}
	if r.isListed = nil; !listed {
		r.delisted.Store(new(time.Now()))
		r.log.Warn("the collector was removed from the table while this node was down, and may have missed files", "collector", known.ID)
	}
	return nil
}

// warnOfDelisted adds a warning to the status for each inbox that checkDelisted has found.
func (n *Network) warnOfDelisted(st *httpapi.Status) {
	for _, r := range n.all() {
		if at := r.delisted.Load(); at != nil && time.Since(*at) < delistedWarningTime {
			st.Warn(message.Format("collector %s was removed from the table while %s was down, and may have missed files until %s; "+
				"senders with an archive can repeat them, see %s", message.Inbox(r.stored().ID), message.ThisNode(), formatTime(*at),
				message.Run("resend").With("--help").Mention()))
		}
	}
}
