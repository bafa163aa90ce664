package outbox

import (
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func copied(c *Config) { c.IsCopied = true }

// mustEnqueue queues a copy, and returns its items. A queue of the cluster "all" is fixed.
func mustEnqueue(t *testing.T, d outboxDir, o *Outbox, name string, queues ...string) []Item {
	t.Helper()
	d.mkdir(".stage")
	d.write(".stage/copy", name)
	stage, err := disk.Open(d.join(".stage"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stage.Close() }()
	staged := Staged{Entry: "copy", Name: name}
	for _, queue := range queues {
		staged.To = append(staged.To, intake.Recipient{Queue: queue, Fixed: strings.HasPrefix(queue, "all@")})
	}
	want(t, "enqueue", o.Enqueue(stage, []Staged{staged}), nil)
	return mustTake(t, o)
}

// outdatedIn returns the sorted queues of the outdated items.
func outdatedIn(items []Item) (queues []string) {
	for _, it := range items {
		if it.IsOutdated() {
			queues = append(queues, it.queue.name)
		}
	}
	slices.Sort(queues)
	return queues
}

func TestCopyStaysOutdatedAfterItsSuccessorHasLeft(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(copied)
	old := mustEnqueue(t, d, o, "film", "pool@a")
	other := mustEnqueue(t, d, o, "other", "pool@a")
	want(t, "records of first versions", d.names(relayName, successorsName), []string(nil))

	next := mustEnqueue(t, d, o, "film", "pool@b")
	want(t, "outdated", outdatedIn(slices.Concat(old, other, next)), []string{"pool@a"})
	mustFinishIn(t, next[0].queue, next...)
	mustFinishIn(t, other[0].queue, other...)
	_, _, err := old[0].queue.Distribute(t.Context(), old, mustQueue(t, o, "pool@c"))
	want(t, "distribute", err, nil)

	mustClose(t, o)
	o = d.mustOpen(copied)
	old = mustTake(t, o)
	want(t, "outdated after a restart", outdatedIn(old), []string{"pool@c"})
	_, err = old[0].queue.DropObsolete(t.Context(), old)
	want(t, "drop", err, nil)
	want(t, "counts", []int{o.Stats().Obsolete, o.Stats().Discarded}, []int{1, 0})
	want(t, "records", d.names(relayName, successorsName), []string(nil))
}

func TestSuccessorConcernsOnlyItsOwnRecipients(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(copied)
	old := mustEnqueue(t, d, o, "film", "all@a", "all@b", "films@a", "thumbnails@a")
	next := mustEnqueue(t, d, o, "film", "all@b", "films@")
	want(t, "old", outdatedIn(old), []string{"all@b", "films@a"})
	want(t, "next", outdatedIn(next), []string(nil))
}

func TestResendMakesOnlyTheEarlierResendsOfItsOriginalOutdated(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o := d.mustOpen(inArchive(archive))
	o.ArchivePositions()
	mustFinish(t, o, mustComplete(t, d, o, "order", "1"))
	mustFinish(t, o, mustComplete(t, d, o, "order", "2"))
	files := mustListArchive(t, o)
	mustResend(t, o, files, admitAll)
	mustClose(t, o)

	o = d.mustOpen(inArchive(archive))
	d.moveIn("order", "3")
	items := mustPick(t, o, 3)
	mustResend(t, o, files[:1], admitAll)
	var outdated []string
	for _, it := range append(items, mustTake(t, o)...) {
		if it.IsOutdated() {
			outdated = append(outdated, mustRead(t, o, it))
		}
	}
	want(t, "outdated", outdated, []string{"1"})
}

func TestPositionOutlastsTheListOfEpochs(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o := d.mustOpen(inArchive(archive))
	position := mustPosition(t, mustComplete(t, d, o, "waits", "1"))
	restart := func() {
		for range keptEpochs + 1 {
			o.ids.recordEpoch()
			mustClose(t, o)
			o = d.mustOpen(inArchive(archive))
		}
	}
	restart()
	it := mustTake(t, o)[0]
	want(t, "in its queue", mustPosition(t, it), position)

	job := it.queue.Retain([]Item{it})
	mustFinish(t, o, it.queue.ItemOf(&job[0]))
	restart()
	want(t, "numbers", len(o.ids.numbers), keptEpochs+1)
	mustResend(t, o, mustListArchive(t, o), admitAll)
	want(t, "after a resend", mustPosition(t, mustTake(t, o)[0]), position)
}

func TestNumberOfARetryRisesAndFollowsItsFile(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen()
	it := mustComplete(t, d, o, "job", "1")
	last := it.ID.Seq
	for _, queue := range []string{"c@second", "c@third"} {
		want(t, "record", it.queue.RecordRetries([]Item{it}), nil)
		mustMove(t, it.queue, mustQueue(t, o, queue), it)
		mustClose(t, o)
		o = d.mustOpen()
		it = mustTake(t, o)[0]
		number, err := it.queue.RetryOf(it)
		if err != nil || number <= last {
			t.Errorf("the retry after %x has the number %x: %v", last, number, err)
		}
		last = number
	}
	mustFinishIn(t, it.queue, it)
	want(t, "records", d.names(relayName, retriesName), []string(nil))
}
