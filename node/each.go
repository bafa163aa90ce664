package node

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// eachLook holds the node's view of 'bucket-relay each', a separate process, in one inbox.
type eachLook struct {
	watch each.Watch // not safe for concurrent use
	seen  atomic.Pointer[httpapi.EachCounts]
}

func (l *eachLook) look() {
	c, err := l.watch.Look()
	seen := &httpapi.EachCounts{Dead: c.Dead, Left: c.Left, Leftovers: c.Leftovers, Blocked: c.Blocker.Reason, Remedy: c.Blocker.Remedy}
	if err != nil {
		seen.Unreadable = err.Error()
	}
	l.seen.Store(seen)
}

// eachTroubles returns the conditions of 'bucket-relay each' in an inbox. The inbox still receives files.
func eachTroubles(s httpapi.Spool) (ts []trouble) {
	if s.Each == nil {
		return nil
	}
	add := func(cause string, files int, reason, remedy string) {
		ts = append(ts, trouble{kind: string(httpapi.KindInbox), name: s.Name, cause: s.Name + ": " + cause,
			status: httpapi.StatusStuck, reason: reason, remedy: remedy, files: files})
	}
	if why := s.Each.Unreadable; why != "" {
		add("each-unreadable", 0, "what `bucket-relay each` has set aside can't be read: "+why, "run it as the user of the node")
	}
	if why := s.Each.Blocked; why != "" {
		add("each-blocked", 0, "`bucket-relay each` cannot process files: "+why, s.Each.Remedy)
	}
	if s.Each.Left > 0 {
		add("each-left", s.Each.Left, "files wait for `bucket-relay each`, which does not run",
			fmt.Sprintf("start it again for %s, or put them back: they lie in .relay/each/try and .relay/each/later there", s.Path))
	}
	if s.Each.Leftovers > 0 {
		add("each-leftovers", s.Each.Leftovers, "commands of `bucket-relay each` left files beside their input",
			fmt.Sprintf("move or delete the directories in %s/.relay/each/leftovers, and make the command write elsewhere, for example to standard output with --out", s.Path))
	}
	if s.Each.Dead > 0 {
		add("each-dead", s.Each.Dead, "files were set aside by `bucket-relay each`",
			"`bucket-relay dead ls` says why; `dead retry` puts them back into the inbox, `dead rm` removes them")
	}
	return ts
}

// dead returns the selected dead letters of an inbox: files that a command could not process.
func (r *collectorRole) dead(selects outbox.DeadSelector) deadBox {
	aside, name := each.Selection{Aside: each.Aside{Inbox: r.cfg.Spool}}, string(r.cfg.ID)
	aside.Select = func(id spool.ID, name string) bool { return selects(outbox.DeadEntry{ID: id, Name: name}) }
	file := func(d each.Dead) httpapi.DeadFile {
		return httpapi.DeadFile{
			ID: d.ID.String(), Spool: name, Name: d.Name, Size: d.Size, Code: d.Code, Reason: d.Reason,
			Attempts: d.Tries, At: d.At, Output: d.Output,
		}
	}
	matching := func(match func(httpapi.DeadFile) bool) func(each.Dead) bool {
		return func(d each.Dead) bool { return match(file(d)) }
	}
	return deadBox{
		name: name,
		each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			if c := r.each.seen.Load(); c.Unreadable != "" { // the inbox's status reports this; still list the other spools
				return nil
			}
			return aside.Each(ctx, func(d each.Dead) error { return visit(d.ID, file(d)) })
		},
		retry: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			defer r.lookAtEach()
			return aside.Retry(ctx, matching(match))
		},
		remove: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			defer r.lookAtEach()
			return aside.Remove(ctx, matching(match))
		},
	}
}

// lookAtEach refreshes the counts, so that the next status request sees a change.
func (r *collectorRole) lookAtEach() {
	r.following.Lock()
	defer r.following.Unlock()
	if !r.closed {
		r.each.look()
	}
}

// lookAtTries adds trace steps for a file that `bucket-relay each` has taken but not finished.
func (t *tracing) lookAtTries(r *collectorRole, s httpapi.Step) error {
	look := r.each.seen.Load()
	if look.Unreadable != "" { // the inbox's status reports this
		return nil
	}
	found, err := each.Find(r.cfg.Spool, s.Name)
	s.Step, s.Now = httpapi.StepTried, true
	for _, one := range found {
		s.Attempts, s.Next, s.Reason = one.Tries, known(one.Next), "its command runs"
		switch {
		case look.Left > 0:
			s.Next, s.Reason, s.Remedy = nil, "that does not run", "start it again for "+r.cfg.Spool
		case s.Next != nil:
			s.Reason = "its command has not done it yet"
		}
		t.add(s)
	}
	return err
}
