package outbox

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// CountHeld returns the known number of queued, retained and dead files by the name of their queue. The name of a
// cluster's unassigned queue stands for all queues of the cluster. It never waits for the disk.
func (o *Outbox) CountHeld() map[string]int {
	held := map[string]int{}
	for _, q := range o.Queues() {
		depth, delivered := q.counts()
		addWithUnassigned(held, q.name, depth.Files+delivered.Retained)
	}
	for queue, n := range o.dead.countsByQueue() {
		addWithUnassigned(held, queue, n)
	}
	return held
}

// CountDead is like CountHeld, but counts only the dead letters.
func (o *Outbox) CountDead() map[string]int {
	dead := map[string]int{}
	for queue, n := range o.dead.countsByQueue() {
		addWithUnassigned(dead, queue, n)
	}
	return dead
}

func addWithUnassigned(counts map[string]int, queue string, n int) {
	counts[queue] += n
	if cluster, collector, _ := CutQueueName(queue); collector != "" {
		counts[QueueName(cluster, "")] += n
	}
}

// EachHeld calls visit with the size of each file that CountHeld counts for a queue. It reads the directories.
func (o *Outbox) EachHeld(queue string, visit func(size int64, isDead bool)) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	for _, q := range slices.Concat(o.queues.selectedBy(queue), o.dead.dirs.selectedBy(queue)) {
		if err := disk.Each(q.dir, func(e disk.Entry) error { return o.visitHeld(q, e, visit) }); err != nil {
			return err
		}
	}
	return nil
}

func (o *Outbox) visitHeld(q *Queue, e disk.Entry, visit func(size int64, isDead bool)) error {
	if _, _, _, isFile := spool.CutFileName(e.Name); !isFile {
		return nil
	}
	st, err := o.statContent(q, e.Name)
	if err != nil {
		return ignoreNotExist(err) // it may have been delivered meanwhile
	}
	visit(st.Size, q.kind == deadLetters)
	return nil
}

// statContent returns the metadata of a queue's entry, or of its body if the entry is a queue link.
func (o *Outbox) statContent(q *Queue, entry string) (disk.Stat, error) {
	st, err := q.dir.Stat(entry)
	if err != nil || st.Mode&fs.ModeSymlink == 0 {
		return st, err
	}
	target, err := q.dir.Readlink(entry)
	if err != nil {
		return disk.Stat{}, err
	}
	return o.bodies.dir.Stat(path.Base(target))
}

// EachUnconfirmed calls visit for the files of a queue that have no receipt, including its dead letters.
// The name of an unassigned queue stands for all queues of the cluster. It reads the directories, and delays moves
// meanwhile so that it misses no file.
func (o *Outbox) EachUnconfirmed(queue string, visit func(name string, isDead bool)) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	o.mover.renaming.Lock()
	defer o.mover.renaming.Unlock()
	for _, set := range []*queueSet{o.queues, o.dead.dirs} { // a file can still become a dead letter
		for _, q := range set.selectedBy(queue) {
			err := disk.Each(q.dir, func(e disk.Entry) error {
				if w, name, isFile := parseNamedEntry(e); isFile && !q.retains(w.fileKey) {
					visit(name, q.kind == deadLetters)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// selectedBy returns the queue with a name, or all queues of the cluster for the name of an unassigned queue.
func (s *queueSet) selectedBy(name string) []*Queue {
	if _, collector, _ := CutQueueName(name); collector == "" {
		return slices.DeleteFunc(slices.Clone(s.all()), func(q *Queue) bool { return !strings.HasPrefix(q.name, name) })
	}
	if q := s.lookup(name); q != nil {
		return []*Queue{q}
	}
	return nil
}

func (q *Queue) retains(k fileKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.retained.contains(k)
}
