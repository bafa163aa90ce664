package network

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/consensus"
)

const (
	// missedBeats is how many heartbeats an external collector may miss before it is
	// absent.
	missedBeats = 3
	// absentPause is how soon is looked again whether one that is absent is back.
	absentPause = time.Second

	// The heartbeat of the original's collectors is optional, of any length, and told
	// nobody. As long as fewer than two came, one of these stands for it in the
	// replicated state: both are too long for a heartbeat that was measured.
	noBeat  = 24 * time.Hour
	oneBeat = noBeat - time.Second
	// unansweredAbsent is for how long nobody answers at the address of such a
	// collector until it is absent, and answerEvery how often each member looks.
	unansweredAbsent = 24 * time.Hour
	answerEvery      = 10 * time.Minute
	answerTime       = 3 * time.Second
)

// interval is how often a collector of the original is to be heard of, after a
// heartbeat at now. It is measured between two heartbeats, and again where one comes
// much sooner or later than the last did, but is never shorter than least.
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

// heartbeatWatch tells which external collectors are absent, by the heartbeats that raft
// brings. Nobody decides it and it is stored nowhere: every node sees it for itself.
// It goes by this node's monotonic clock, so that no step of a clock makes a
// collector absent, and only while there is a leader, since without one no
// heartbeat gets through. A new leader gives everybody the full time.
type heartbeatWatch struct {
	term   uint64    // of the leader under whom it looked last; 0: there was none
	looked time.Time // when it did
	heard  map[fsm.CollectorID]heardBeat
	absent map[fsm.CollectorID]time.Time // by the time of the last heartbeat
	// answered is when somebody answered last at the address of a collector without an
	// interval. Its heartbeats don't depend on a leader.
	answered map[fsm.CollectorID]time.Time
}

// heardBeat is the last heartbeat of a collector: its time in the replicated state,
// and when this node would have seen it.
type heardBeat struct{ last, at time.Time }

// look takes in the heartbeats that are known now, under the leader of a term, 0
// being none. It returns when to look again unless that changes; 0: no need.
func (w *heartbeatWatch) look(now time.Time, term uint64, beats map[fsm.CollectorID]fsm.Beat) time.Duration {
	if term == 0 {
		w.term = 0
		return 0
	}
	heard, absent := make(map[fsm.CollectorID]heardBeat, len(beats)), map[fsm.CollectorID]time.Time{}
	var next time.Duration
	for id, beat := range beats {
		h, known := w.heard[id]
		_, gone := w.absent[id]
		limit, beats := missedBeats*beat.Every, beat.Every < oneBeat
		if !beats {
			limit = unansweredAbsent
		}
		switch fresh := !known || !h.last.Equal(beat.Last); {
		case term != w.term && (fresh || !gone) && (beats || !known):
			h = heardBeat{beat.Last, now}
		case fresh: // dated by its own time, as far as that lies between the two looks
			h = heardBeat{beat.Last, now.Add(-min(max(0, now.Sub(beat.Last)), now.Sub(w.looked)))}
		}
		if at := w.answered[id]; !beats && at.After(h.at) {
			h.at = at
		}
		heard[id] = h
		wait := absentPause
		if left := limit - now.Sub(h.at); left >= 0 {
			wait = left + time.Millisecond
		} else {
			absent[id] = beat.Last
		}
		if next == 0 || wait < next {
			next = wait
		}
	}
	w.term, w.looked, w.heard, w.absent = term, now, heard, absent
	return next
}

// absentLoop tells the table store who is absent, while raft brings the
// heartbeats. Otherwise the answers of those that are followed tell.
func (m *member) absentLoop() {
	var w heartbeatWatch
	for {
		peer, table := m.peer.Changed(), m.peer.FSM().Changed()
		var again <-chan time.Time
		if st := m.peer.Status(); st.Role != consensus.RoleFollower {
			term := st.Term
			if st.LeaderID == "" && st.Role != consensus.RoleLeader {
				term = 0
			}
			w.answered, _ = m.answered.Load().(map[fsm.CollectorID]time.Time)
			if wait := w.look(time.Now(), term, m.peer.FSM().Beats()); wait > 0 {
				// A heartbeat may change the interval, and wakes nobody.
				again = time.After(min(wait, m.cfg.Network.Heartbeat))
			}
			if term > 0 {
				m.tables.setAbsent(w.absent)
			}
		}
		select {
		case <-m.ctx.Done():
			return
		case <-peer:
		case <-table:
		case <-again:
		}
	}
}

// whoAnswers connects to each collector without an interval, and returns when somebody answered
// last at its address.
func whoAnswers(ctx context.Context, before map[fsm.CollectorID]time.Time, table fsm.Table, beats map[fsm.CollectorID]fsm.Beat) map[fsm.CollectorID]time.Time {
	now := map[fsm.CollectorID]time.Time{}
	for id, beat := range beats {
		c, known := table.Collector(id)
		if beat.Every < oneBeat || !known {
			continue
		}
		if at, answered := before[id]; answered {
			now[id] = at
		}
		if connect(ctx, c, answerTime) == nil {
			now[id] = time.Now()
		}
	}
	return now
}

// answerLoop looks from time to time who answers.
func (m *member) answerLoop() {
	var answered map[fsm.CollectorID]time.Time
	for {
		if sleep(m.ctx, answerEvery); m.ctx.Err() != nil {
			return
		}
		answered = whoAnswers(m.ctx, answered, m.peer.FSM().View().Table, m.peer.FSM().Beats())
		m.answered.Store(answered)
	}
}
