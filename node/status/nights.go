package status

import (
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// This file applies the setting silent_after to the lateness of files and to the metrics of sites.

// AllowsSilence reports whether a site is silent, and silent_after still allows that. A worker may always vanish.
func (r *Reporter) AllowsSilence(site httpapi.Site) bool {
	hasVanished := site.WorkerOf != "" && site.Condition().OK()
	return site.Silent && (hasVanished || mayBeOff(site, r.cfg.State.Config().AllowedSilence(), time.Now()))
}

func mayBeOff(site httpapi.Site, allowed time.Duration, now time.Time) bool {
	return !site.CutOff && now.Sub(site.SilentSince()) < allowed
}

// nights remembers when the site of each collector was last switched off within silent_after. Safe for concurrent use.
type nights struct {
	started time.Time // of this node

	mu      sync.Mutex
	lastOff map[fsm.CollectorID]time.Time // replaced, and never modified
}

// observe records which sites are off now, and returns the state for that moment.
func (n *nights) observe(sites []httpapi.Site, allowed time.Duration) offTimes {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	lastOff := map[fsm.CollectorID]time.Time{}
	for _, site := range sites {
		isAway := site.Silent || site.LastContact.Before(n.started) // a restarted member needs time to call a site silent
		for _, id := range site.Collectors {
			id := fsm.CollectorID(id)
			before, wasOff := n.lastOff[id]
			switch {
			case isAway && mayBeOff(site, allowed, now):
				lastOff[id] = now
			case !isAway && wasOff:
				lastOff[id] = before
			}
		}
	}
	n.lastOff = lastOff
	return offTimes{lastOff: lastOff, allowed: allowed, now: now}
}

// offTimes is the state of [nights] at one moment.
type offTimes struct {
	lastOff map[fsm.CollectorID]time.Time
	allowed time.Duration
	now     time.Time
}

// lateSeconds returns a queue's lateness since its receiver's return, so that the backlog of a night raises no alarm in
// the morning either. It deducts at most silent_after, or a site that keeps failing would never make a file late.
func (o offTimes) lateSeconds(q httpapi.Queue, table fsm.Table) float64 {
	late := *q.LateS
	receivers := []fsm.Collector{{ID: fsm.CollectorID(q.Collector)}}
	if q.Collector == "" { // any collector of the cluster may take the files
		receivers = table.Clusters[fsm.ClusterName(q.Cluster)].Collectors
	}
	if len(receivers) == 0 {
		return late
	}
	var sinceReturn time.Duration
	for _, c := range receivers {
		lastOff, wasOff := o.lastOff[c.ID]
		if !wasOff {
			return late
		}
		sinceReturn = max(sinceReturn, o.now.Sub(lastOff))
	}
	return max(min(late, sinceReturn.Seconds()), late-o.allowed.Seconds())
}

// deductNights lowers the lateness of the queues for sites that are or were switched off.
func (r *Reporter) deductNights(queues []httpapi.Queue) {
	allowed := r.cfg.State.Config().AllowedSilence()
	if allowed == 0 {
		return
	}
	off := r.nights.observe(r.cfg.Network.Sites(), allowed)
	table, _ := r.cfg.Network.Table()
	for i, q := range queues {
		queues[i].LateS = new(off.lateSeconds(q, table))
	}
}
