package each

import (
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// staleBlockerAge is how long after a pause a runner without work keeps reporting its Blocker. If the
// cause persisted, the retry of a file would have failed by then.
const staleBlockerAge = 2 * time.Minute

// pause holds back all files after a failure that affects them all, and reports the cause. After each wait, a single
// attempt tests whether the cause is gone. The runner's goroutine owns it.
type pause struct {
	status      *status
	seams       seams
	lacksRoom   func() bool
	reportError func(error)

	isActive   bool                 // from a failure to the next success
	waits      retry.Backoff        // the lengths of the waits
	until      time.Time            // when the current wait ends
	login      *connector.LoginWait // set during the wait after a rejected login
	resume     <-chan time.Time     // wakes the runner during a wait; the finder's timer would fire constantly for a file that is due
	lastCause  string               // the last cause that was reported
	blocker    connector.Blocker    // the cause, as the node sees it
	awaitsRoom bool                 // the pause has begun with a shortage of space
}

// begin starts a wait that doubles each time. It reports each cause once. The error may quote the command's output, so
// it goes only to reportError. The node sees only the Blocker.
func (p *pause) begin(why error, b connector.Blocker) {
	p.status.set(&p.blocker, b)
	p.awaitsRoom = p.lacksRoom()
	if !p.isActive {
		p.lastCause = ""
		p.waits.Reset()
	}
	if !p.isActive || !time.Now().Before(p.until) { // parallel attempts that fail together count once
		p.isActive = true
		p.until = time.Now().Add(p.seams.nextPause(&p.waits))
	}
	if p.lastCause != why.Error() {
		p.lastCause = why.Error()
		p.reportError(fmt.Errorf("%w; all files wait without using up an attempt, and processing resumes within %s after this is fixed", why, retry.Work.Limit()))
	}
}

// beginLoginWait starts the wait after a rejected login.
func (p *pause) beginLoginWait(rejection *remote.Failure) {
	p.login = connector.NewLoginWait(rejection, p.seams.scaled(connector.LoginPause))
	f := p.login.Failure
	p.status.set(&p.blocker, connector.BlockerOf(f))
	if p.lastCause != f.Error() || !p.isActive {
		p.lastCause = f.Error()
		p.reportError(fmt.Errorf("%w; all files wait without using up an attempt", f))
	}
	p.isActive = true
	p.waits.Reset()
}

func (p *pause) awaitsLogin() bool { return p.login != nil }

// mustWait reports whether no attempt may start now. If so, resume fires when the caller should ask again.
func (p *pause) mustWait() bool {
	if p.login != nil {
		if !p.login.IsOver() {
			p.resume = time.After(p.seams.second)
			return true
		}
		p.login = nil
		p.until = time.Now()
	}
	if p.isActive && time.Now().Before(p.until) {
		p.resume = time.After(time.Until(p.until))
		return true
	}
	return false
}

func (p *pause) end() {
	p.isActive = false
	p.clearBlocker()
}

// showBlocker reports a cause to the node, and holds back no file.
func (p *pause) showBlocker(b connector.Blocker) {
	p.status.set(&p.blocker, b)
	if now := time.Now(); p.until.Before(now) {
		p.until = now // the Blocker is not stale
	}
}

func (p *pause) clearBlocker() { p.status.set(&p.blocker, connector.Blocker{}) }

func (p *pause) clearStaleBlocker() {
	if time.Since(p.until) > p.seams.scaled(staleBlockerAge) {
		p.clearBlocker()
	}
}

// awaitRoom records that a shortage of space has caused the pause.
func (p *pause) awaitRoom() { p.awaitsRoom = true }

// checkRoom clears the blocker of a pause for space once space is free. No attempt may follow that would clear it,
// because the files can have moved to other workers.
func (p *pause) checkRoom() {
	if p.awaitsRoom && !p.lacksRoom() {
		p.awaitsRoom = false
		p.clearBlocker()
	}
}

// nextPause returns the length of the next wait after a failure that affects all files.
func (s seams) nextPause(b *retry.Backoff) time.Duration { return s.scaled(b.Next(retry.Work)) }
