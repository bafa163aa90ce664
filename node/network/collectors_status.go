package network

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// conflictGrace is how long a registration may conflict before that is a fault. A
// handover takes up to about 40 s.
const conflictGrace = 2 * time.Minute

// delistedWarningTime is how long the status warns of an inbox that was not in the table when its member returned.
const delistedWarningTime = 72 * time.Hour

// Registration is the registration status of a local collector.
type Registration struct {
	ID      fsm.CollectorID
	Cluster fsm.ClusterName
	Spool   string
	// Condition is healthy if the collector is registered. It is stuck if a token is rejected or a
	// conflict lasts. Otherwise it is waiting, and has a remedy only if the registration was not sent.
	spool.Condition
}

// Registrations returns the status of all local collectors, or nil in a static network.
func (cs *Collectors) Registrations() []Registration {
	var out []Registration
	for _, r := range cs.registrars.all() {
		c := r.failure.get()
		if !c.OK() && cs.cfg.Kind() != config.KindClient {
			c = spool.Waiting(spool.CodeUnregistered, c.Reason, "")
		}
		out = append(out, Registration{
			ID:        r.stored().ID,
			Cluster:   r.cfg.Cluster,
			Spool:     r.cfg.Spool,
			Condition: spool.Worst(cs.conflictFault(r), c),
		})
	}
	return out
}

// conflictFault reports a registration that conflicts until an operator acts.
func (cs *Collectors) conflictFault(r *registrar) spool.Condition {
	reason, since := r.failure.conflict()
	if since.IsZero() {
		return spool.Condition{}
	}
	id := r.stored().ID
	hasLasted := time.Since(since) >= conflictGrace
	holder, listed := cs.tables.newest().Collector(id)
	if !listed || holder.Node == r.nodeID {
		if !hasLasted {
			return spool.Condition{}
		}
		return spool.Stuck(spool.CodeUnregistered, reason, message.Format("give the collector another `port`, or remove the collector that has the address with %s",
			message.RunOnMember("collectors rm", message.Choice("ID"))))
	}
	if !hasLasted && !keyring.IsClient(holder.Node) { // only an operator can take a collector from a client node with a token
		return spool.Condition{}
	}
	if r.failure.remedies.Site != "" && keyring.IsClient(holder.Node) {
		// Only a member can know that a restore has undone this device's replacement.
		return spool.Stuck(spool.CodeUnregistered, reason, message.Format(
			"if the network was restored from a backup, %s shows the next step; otherwise, if this device replaces another one, %s",
			message.RunOnMember("sites"), r.failure.remedies.NewToken()))
	}
	owner := holder.Node
	if m, _ := cs.network.parts(); m != nil {
		owner = m.peer.DisplayName(owner)
	}
	return spool.Stuck(spool.CodeUnregistered, reason, message.Format("if %s replaces node %s, run %s while %s runs; "+
		"otherwise give the collector another `id`", message.ThisNode(), owner, message.RunOnMember("collectors rm", message.CollectorID(id)), message.ThisNode()))
}

// warnOfDelisted adds a warning to the status for each inbox that checkDelisted has found.
func (cs *Collectors) warnOfDelisted(st *httpapi.Status) {
	for _, r := range cs.registrars.all() {
		if at := r.delisted.Load(); at != nil && time.Since(*at) < delistedWarningTime {
			st.Warn(message.Format("collector %s was removed from the table while %s was down, and may have missed files until %s; "+
				"senders with an archive can repeat them, see %s", message.Inbox(r.stored().ID), message.ThisNode(), formatTime(*at),
				message.Run("resend").With("--help").Mention()))
		}
	}
}

// warnOfWorkerModes adds a warning to the status for each worker whose cluster has another mode than one.
func (cs *Collectors) warnOfWorkerModes(st *httpapi.Status) {
	table, _ := cs.tables.get()
	for _, c := range cs.wanted().collectors {
		if !c.Worker {
			continue
		}
		if err := config.CheckWorkerMode(string(c.Cluster), table.Clusters[c.Cluster].Mode); err != nil {
			st.Warn(message.OfError(err))
		}
	}
}
