package copydir

import "time"

// setUp is the end of the first pass with some settings. The files that are older existed at set-up; see takeover.go.
type setUp struct {
	At    time.Time `json:"at"` // by the node's clock, or by a file's if that is ahead
	Scope string    `json:"scope,omitempty"`
}

// recordSetUp is called after each pass, with the result of Config.scope. The caller commits the change.
func (l *ledger) recordSetUp(scope string, pass passResult) {
	if l.setUp.Scope == scope {
		return
	}
	l.setUp = setUp{At: latest(time.Now(), pass.newest).UTC(), Scope: scope}
	l.pending.SetUp = l.setUp
}

// recoverSetUp prepares a loaded log for the present settings. The next commit stores the changes.
func (l *ledger) recoverSetUp(scope string) {
	if l.setUp == (setUp{}) && l.predatesTakeover() { // its set-up has ended by its last entry
		l.setUp = setUp{At: time.UnixMilli(l.loadedUntil).UTC(), Scope: scope}
		l.pending.SetUp = l.setUp
	}
	for _, f := range l.feeds {
		if f.IsFresh && l.setUp.Scope != scope {
			f.forgetProbe()
			l.setFeed(f)
		}
	}
}

// predatesTakeover reports whether a release without the lanes for existing files has used the log.
func (l *ledger) predatesTakeover() bool {
	for id := range l.feeds {
		if id.Lane == laneNormal && l.feeds[feedID{id.Target, laneNormal.forExisting()}] == nil {
			return true
		}
	}
	return false
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
