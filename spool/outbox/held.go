package outbox

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// CountHeld returns the known number of queued, retained and dead files by the name of their queue. The name of a
// cluster's pool stands for all queues of the cluster. It never waits for the disk.
func (o *Outbox) CountHeld() map[string]int {
	held := map[string]int{}
	add := func(queue string, n int) {
		held[queue] += n
		if cluster, collector, _ := CutQueueName(queue); collector != "" {
			held[QueueName(cluster, "")] += n
		}
	}
	for _, q := range o.Queues() {
		depth, delivered := q.counts()
		add(q.name, depth.Files+delivered.Retained)
	}
	o.dead.mu.Lock()
	defer o.dead.mu.Unlock()
	for queue, n := range o.dead.counts {
		add(queue, n)
	}
	return held
}

// EachHeld calls visit with the size of each file that CountHeld counts for a queue. It reads the directories.
func (o *Outbox) EachHeld(queue string, visit func(size int64)) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	for _, q := range slices.Concat(o.queues.all(), o.dead.dirs.all()) {
		if cluster, _, _ := CutQueueName(q.name); queue != q.name && queue != QueueName(cluster, "") {
			continue
		}
		if err := disk.Each(q.dir, func(e disk.Entry) error { return o.visitHeld(q, e, visit) }); err != nil {
			return err
		}
	}
	return nil
}

func (o *Outbox) visitHeld(q *Queue, e disk.Entry, visit func(size int64)) error {
	if _, _, _, isFile := spool.CutFileName(e.Name); !isFile {
		return nil
	}
	st, err := q.dir.Stat(e.Name)
	if err == nil && st.Mode&fs.ModeSymlink != 0 {
		var body string
		if body, err = q.dir.Readlink(e.Name); err == nil {
			st, err = o.bodies.dir.Stat(path.Base(body))
		}
	}
	if errors.Is(err, fs.ErrNotExist) { // it has been delivered meanwhile
		return nil
	}
	if err == nil {
		visit(st.Size)
	}
	return err
}
