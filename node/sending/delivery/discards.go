package delivery

import (
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// discards has the files that the sender has given up and that one collector has yet to delete. It repeats the request
// until the collector responds or leaves the table. A restart forgets the files.
//
// The collector needs its ledger rows to find unread files, so it gets no watermarks meanwhile.
type discards struct {
	mu  sync.Mutex // guards ids; acquired after queue.mu
	ids []spool.ID // under which the collector knows the files; the loop runs while there are any
}

// add schedules the deletion of files at the collector of a queue.
func (d *discards) add(collector *queue, ids []spool.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.ids) == 0 && len(ids) > 0 {
		collector.env.spawn(func() { d.loop(collector) })
	}
	d.ids = append(d.ids, ids...)
}

func (d *discards) isPending() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.ids) > 0
}

func (d *discards) loop(collector *queue) {
	env := collector.env
	var backoff retry.Backoff
	for {
		at := newJobsAt(collector)
		ids := d.next()
		at.act(env.ctx, spool.JobDiscard, ids)
		if at.isOlder() || !at.target.listed {
			d.giveUp(at)
			return
		}
		if at.failure == nil {
			if isLast := d.finish(len(ids)); isLast {
				return
			}
			continue
		}
		policy := retry.Unavailable
		if at.target.link.Path().Near { // the consumer resumes as soon as its machine is back
			policy = retry.Poll
		}
		if !await.Sleep(env.ctx, backoff.Next(policy)) {
			d.giveUp(at)
			return
		}
	}
}

func (d *discards) next() []spool.ID {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.ids[:min(len(d.ids), spool.MaxJobs)])
}

// finish forgets the first n files, and reports whether they were the last.
func (d *discards) finish(n int) (isLast bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ids = d.ids[n:]
	if len(d.ids) == 0 {
		d.ids = nil // releases the memory
	}
	return d.ids == nil
}

func (d *discards) giveUp(at *jobsAt) {
	d.mu.Lock()
	files := len(d.ids)
	d.ids = nil
	d.mu.Unlock()
	at.collector.env.cfg.Logger.Warn("an inbox may keep files that were cancelled, removed or retried elsewhere", "files", files,
		"cause", at.problem(), "remedy", "if that inbox is used again, first delete the files and its dead letters there")
}
