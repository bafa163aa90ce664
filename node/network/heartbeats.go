package network

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// missedBeats is how many heartbeats an external collector may miss before it is
	// absent.
	missedBeats = 3
	// returnCheckInterval is the interval between checks for the return of an absent collector.
	returnCheckInterval = time.Second

	// A legacy collector's heartbeat is optional, and its interval is arbitrary and not announced.
	// Until two heartbeats have arrived, the replicated state holds one of these placeholders. Both
	// are longer than any measured interval.
	noBeat  = 24 * time.Hour
	oneBeat = noBeat - time.Second
	// unreachableAbsent is how long a collector without an interval may be unreachable before it is
	// absent. Each member probes it every probeInterval, with the timeout probeLoopTimeout.
	unreachableAbsent = 24 * time.Hour
	probeInterval     = 10 * time.Minute
	probeLoopTimeout  = 3 * time.Second
)

// interval returns the heartbeat interval of a legacy collector after a heartbeat at now. The
// interval is measured between two heartbeats, and measured again when a heartbeat is much earlier
// or later than expected. It is never shorter than least.
func interval(beat fsm.Beat, now time.Time, least time.Duration) time.Duration {
	since := now.Sub(beat.Last)
	switch {
	case beat.Every >= noBeat:
		return oneBeat
	case beat.Every == oneBeat, since > missedBeats*beat.Every, since > least && since < beat.Every/2:
		return min(max(since, least), oneBeat-time.Second)
	}
	return beat.Every
}

// heartbeatWatch derives the absent external collectors from their heartbeats. Those of sites are
// shared by package fleet, and raft replicates the others.
// Every node computes the result locally and does not store it. The watch uses the monotonic clock,
// so that a clock step cannot make a collector absent. It runs only while there is a leader,
// because heartbeats may not arrive without one. A new term restarts the heartbeat timeouts of
// collectors that are not already absent.
type heartbeatWatch struct {
	term      uint64    // leader's term at the last check; 0 if there was no leader
	checked   time.Time // time of the last check
	lastBeats map[fsm.CollectorID]observedBeat
	absent    map[fsm.CollectorID]time.Time // time of each absent collector's last heartbeat
	// lastReached is the time of the last successful probe of each collector without an interval.
	// Probes do not depend on a leader.
	lastReached map[fsm.CollectorID]time.Time
}

// observedBeat is a collector's last heartbeat: its time in the replicated state, and the estimated
// time of its arrival on this node's clock.
type observedBeat struct{ last, at time.Time }

// check updates the watch from the current heartbeats. term is the leader's term, or 0 if there is
// no leader. It returns the delay until the next check, or 0 if no check is due.
func (w *heartbeatWatch) check(now time.Time, term uint64, beats map[fsm.CollectorID]fsm.Beat) time.Duration {
	if term == 0 {
		w.term = 0
		return 0
	}
	heard := make(map[fsm.CollectorID]observedBeat, len(beats))
	absent := map[fsm.CollectorID]time.Time{}
	var next time.Duration
	for id, beat := range beats {
		h, known := w.lastBeats[id]
		_, gone := w.absent[id]
		limit := missedBeats * beat.Every
		beats := beat.Every < oneBeat
		if !beats {
			limit = unreachableAbsent
		}
		fresh := !known || !h.last.Equal(beat.Last)
		staysAbsent := gone && !fresh
		switch {
		case term != w.term && !staysAbsent && (beats || !known):
			h = observedBeat{beat.Last, now}
		case fresh: // use the heartbeat's own time, clamped to the span between the two checks
			h = observedBeat{beat.Last, now.Add(-min(max(0, now.Sub(beat.Last)), now.Sub(w.checked)))}
		}
		if at := w.lastReached[id]; !beats && at.After(h.at) {
			h.at = at
		}
		heard[id] = h
		wait := returnCheckInterval
		if left := limit - now.Sub(h.at); left >= 0 {
			wait = left + time.Millisecond
		} else {
			absent[id] = beat.Last
		}
		if next == 0 || wait < next {
			next = wait
		}
	}
	w.term = term
	w.checked = now
	w.lastBeats = heard
	w.absent = absent
	return next
}

// heartbeatMonitor supplies a heartbeatWatch with heartbeats and probes. Its two loops run concurrently.
type heartbeatMonitor struct {
	peer      *consensus.Peer
	sites     *fleet.Tracker
	tables    *tableStore
	machine   *dial.Machine
	heartbeat time.Duration // the longest delay of a check that is due

	lastReached atomic.Pointer[map[fsm.CollectorID]time.Time] // see heartbeatWatch; nil before the first probe
}

// absentLoop reports absent collectors to the table store while this node is a raft member. Other
// nodes learn of them from the servers that they follow.
func (h *heartbeatMonitor) absentLoop(ctx context.Context) {
	var w heartbeatWatch
	for {
		peer := h.peer.Changed()
		table := h.peer.FSM().Changed()
		var again <-chan time.Time
		if st := h.peer.Status(); st.Role != consensus.RoleFollower {
			term := st.Term
			if st.LeaderID == "" && st.Role != consensus.RoleLeader {
				term = 0
			}
			if reached := h.lastReached.Load(); reached != nil {
				w.lastReached = *reached
			}
			beats := h.peer.FSM().Beats()
			h.sites.UpdateBeats(beats)
			if wait := w.check(time.Now(), term, beats); wait > 0 {
				// A heartbeat may change the interval without signaling a change.
				again = time.After(min(wait, h.heartbeat))
			}
			if term > 0 {
				h.tables.setAbsent(w.absent)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-peer:
		case <-table:
		case <-again:
		}
	}
}

// probeLoop periodically probes the collectors without an interval.
func (h *heartbeatMonitor) probeLoop(ctx context.Context) {
	var answered map[fsm.CollectorID]time.Time
	for {
		await.Sleep(ctx, probeInterval)
		if ctx.Err() != nil {
			return
		}
		answered = probeReachable(ctx, h.machine, answered, h.peer.FSM().View().Table, h.peer.FSM().Beats())
		h.lastReached.Store(new(answered))
	}
}

// probeReachable probes each collector without an interval, and returns the time of the last successful
// connection to each.
func probeReachable(
	ctx context.Context,
	from *dial.Machine,
	before map[fsm.CollectorID]time.Time,
	table fsm.Table,
	beats map[fsm.CollectorID]fsm.Beat,
) map[fsm.CollectorID]time.Time {
	now := map[fsm.CollectorID]time.Time{}
	for id, beat := range beats {
		c, known := table.Collector(id)
		if beat.Every < oneBeat || !known {
			continue
		}
		if at, answered := before[id]; answered {
			now[id] = at
		}
		if (dial.Dialer{From: from, Timeout: probeLoopTimeout}).Check(ctx, c.HostPort()) == nil {
			now[id] = time.Now()
		}
	}
	return now
}
