package delivery

import (
	"context"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// finishPause is the delay before retrying a removal that failed because a process has the file open
// for writing or the disk failed.
const finishPause = time.Second

// finish removes delivered files from the queue. A file that changed since it was sent is sent again
// under a new id. A file that cannot be removed yet is never sent to another collector.
func (q *queue) finish(ctx context.Context, ds []*delivery) {
	if len(ds) == 0 {
		return
	}
	errs, err := q.files.Finish(ctx, itemsOf(ds))
	var changed, again []*delivery
	for i, d := range ds {
		switch {
		case errors.Is(errs[i], outbox.ErrChanged):
			q.u.cfg.Logger.Warn("file changed after it was delivered, sending it again as a new one", "item", d.item.ID, "name", d.item.Name)
			changed = append(changed, d)
		case err != nil || errs[i] != nil:
			again = append(again, d)
			if err == nil && !errors.Is(errs[i], outbox.ErrBusy) {
				err = errs[i]
			}
		}
	}
	q.mu.Lock()
	if len(again) > 0 {
		if len(q.unfinished) == 0 {
			q.finishAt = time.Now().Add(finishPause)
		}
		q.unfinished = append(q.unfinished, again...)
	}
	q.dropLocked(len(ds) - len(again) - len(changed))
	all := len(q.unfinished) == 0
	q.mu.Unlock()
	if err != nil || all {
		q.noteFault("delivered files can't be removed", err)
	}
	q.renew(ctx, changed)
}

// finishAgain retries the removal of delivered files when it is due.
func (q *queue) finishAgain() {
	q.mu.Lock()
	var ds []*delivery
	if len(q.unfinished) > 0 && !time.Now().Before(q.finishAt) {
		ds, q.unfinished = q.unfinished, nil
	}
	q.mu.Unlock()
	q.finish(q.u.ctx, ds)
}

// forget removes the remaining queue entries of vanished files.
func (q *queue) forget(ctx context.Context, ds []*delivery) {
	if len(ds) == 0 {
		return
	}
	_, err := q.files.Drop(ctx, itemsOf(ds))
	q.u.note(history.Vanished, q.name(), itemsOf(ds), nil)
	q.noteFault("what is left of vanished files can't be removed", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.vanished.files == 0 {
		q.vanished.sample = ds[0].item.Name
		time.AfterFunc(vanishedPause, q.tellVanished)
	}
	q.vanished.files += len(ds)
	q.dropLocked(len(ds))
}

// vanishedPause is how long vanished files are counted before one log line reports them. Thousands
// may vanish at once.
const vanishedPause = time.Second

// vanished summarizes the files that another program removed from a queue.
type vanished struct {
	files  int
	sample string
}

func (q *queue) tellVanished() {
	q.mu.Lock()
	v := q.vanished
	q.vanished = vanished{}
	q.mu.Unlock()
	q.u.cfg.Logger.Error("files vanished from their queue", "collector", q.id, "files", v.files, "sample", v.sample)
}

// setAside makes dead letters of files, with the last failure as the reason.
func (q *queue) setAside(ds []*delivery) {
	if len(ds) == 0 {
		return
	}
	whys := make([]outbox.Reason, len(ds))
	for i, d := range ds {
		whys[i] = outbox.Reason{
			Code: d.code, Reason: d.why, Cluster: string(q.cluster), Collector: string(q.id),
			Pending: []string{string(q.id)}, Attempts: d.attempts,
			InDoubt: d.duplicate || d.inDoubt() || d.item.Earlier && d.code == codeMaxAge,
		}
		if whys[i].InDoubt {
			whys[i].Reason += "; a collector may have published it, so a retry can duplicate it"
		}
	}
	left, err := q.u.setAside(q.files, itemsOf(ds), whys)
	q.noteFault("files can't be set aside", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, d := range ds {
		if _, is := left[d.item.ID]; is {
			q.pause(d, time.Now().Add(finishPause))
		}
	}
	q.dropLocked(len(ds) - len(left))
}

// loggedLetters is how many dead letters of one batch are logged individually.
const loggedLetters = 5

// setAside turns files of a queue into dead letters. It logs the first few and the number of the
// rest. It returns the files that are still in the queue.
func (u *Uploader) setAside(files *outbox.Queue, items []outbox.Item, whys []outbox.Reason) (map[spool.ID]outbox.Item, error) {
	still, err := files.SetAside(u.ctx, items, whys)
	left := map[spool.ID]outbox.Item{}
	for _, it := range still {
		left[it.ID] = it
	}
	u.aside.Add(uint64(len(items) - len(left)))
	u.noteAside(files.Name(), items, whys, left)
	told := 0
	for i, it := range items {
		if _, is := left[it.ID]; is {
			continue
		}
		if told == loggedLetters {
			u.cfg.Logger.Error("more files set aside in dead/", "files", len(items)-len(left)-told, "code", whys[i].Code)
			break
		}
		told++
		u.cfg.Logger.Error("file set aside in dead/", "item", it.ID, "name", it.Name,
			"code", whys[i].Code, "collector", whys[i].Collector, "reason", whys[i].Reason)
	}
	return left, err
}

// renew assigns new ids to files that changed after they were offered, because an id identifies
// exactly one content.
func (q *queue) renew(ctx context.Context, ds []*delivery) {
	if len(ds) == 0 {
		return
	}
	items := make([]outbox.Item, len(ds))
	for i, d := range ds {
		d.item.Note = &delivery{attempts: d.attempts}
		items[i] = d.item
	}
	moved, left, err := q.files.Move(ctx, items, q.files)
	q.noteFault("changed files can't be renamed", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.dropLocked(len(ds) - len(moved) - len(left))
	for _, it := range moved {
		q.push(newDelivery(it, now))
	}
	for _, it := range left {
		d := newDelivery(it, now)
		q.pause(d, now.Add(Backoff(max(1, d.attempts))))
	}
}
