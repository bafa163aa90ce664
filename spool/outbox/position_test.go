package outbox

import (
	"os"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func mustPosition(t *testing.T, it Item) spool.Position {
	t.Helper()
	f, err := it.queue.Open(it)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	return f.Position()
}

func TestPositionSurvivesNewIDsAndARestart(t *testing.T) {
	for name, renew := range map[string]func(*testing.T, *Outbox, Item){
		"move": func(t *testing.T, o *Outbox, it Item) { mustMove(t, it.queue, mustQueue(t, o, "c@other"), it) },
		"fail-over through the unassigned queue": func(t *testing.T, o *Outbox, it Item) {
			unassigned := mustQueue(t, o, "c@")
			_, _, err := unassigned.Distribute(t.Context(), mustMove(t, it.queue, unassigned, it), mustQueue(t, o, "c@other"))
			want(t, "distribute", err, nil)
		},
		"reroute": func(t *testing.T, o *Outbox, it Item) {
			_, _, err := o.Reroute(t.Context(), it.queue, []Item{it}, func(intake.File) intake.File { return routeTo("d@x", "d@y") })
			want(t, "reroute", err, nil)
		},
		"retry": func(t *testing.T, o *Outbox, it Item) {
			_, err := it.queue.DeadLetter(t.Context(), []Item{it}, make([]Reason, 1))
			want(t, "dead letter", err, nil)
			_, err = o.dead.Retry(t.Context(), AllDead, func(Dead) bool { return true }, admitAll)
			want(t, "retry", err, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newOutboxDir(t)
			o := d.mustOpen()
			first := mustComplete(t, d, o, "a", "1")
			position := mustPosition(t, first)
			want(t, "exact", position.IsExact(), true)
			renew(t, o, first)
			mustClose(t, o)
			o = d.mustOpen()
			items := mustTake(t, o)
			want(t, "has a new id", items[0].ID != first.ID, true)
			for _, it := range items {
				want(t, "position", mustPosition(t, it), position)
				mustFinishIn(t, it.queue, it)
			}
			records, err := os.ReadDir(d.join(relayName + "/" + positionsName))
			if err != nil || len(records) > 0 {
				t.Errorf("the records %v remain: %v", records, err)
			}
			want(t, "the next run is later", mustPosition(t, mustComplete(t, d, o, "a", "2")).Run > position.Run, true)
		})
	}
}

func TestDistributionWritesNoPositionRecords(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen()
	it := mustComplete(t, d, o, "a", "1")
	_, _, err := it.queue.Distribute(t.Context(), []Item{it}, mustQueue(t, o, "c@other"))
	want(t, "distribute", err, nil)
	_, err = os.Stat(d.join(relayName + "/" + positionsName))
	want(t, "no records", os.IsNotExist(err), true)
}

func TestResentCopyIsNoNewVersion(t *testing.T) {
	for _, ordered := range []bool{true, false} {
		d := newOutboxDir(t)
		o := d.mustOpen(orderedInto(newOutboxDir(t)), func(c *Config) { c.Ordered = ordered })
		original := mustComplete(t, d, o, "a", "1")
		position := mustPosition(t, original)
		mustFinish(t, o, original)
		files := mustListArchive(t, o)
		if !ordered {
			position = spool.Position{Seq: spool.SeqAt(files[0].At)}
		}
		_, err := o.Resend(t.Context(), files, admitAll)
		want(t, "resend", err, nil)
		want(t, "position", mustPosition(t, mustTake(t, o)[0]), position)
	}
}

func TestRunNumbersRiseWhenTheClockIsSetBack(t *testing.T) {
	numbers := runNumbers{}
	numbers.add(1, time.Unix(2e9, 0))
	stored := string(numbers.appendLines(formatEpochs([]uint64{7, 1}), []uint64{7, 1}))
	want(t, "epochs", parseEpochs(stored), []uint64{7, 1})
	numbers = parseRunNumbers(stored)
	numbers.add(2, time.Unix(0, 0))
	want(t, "numbers", numbers, runNumbers{1: 2e9, 2: 2e9 + 1})
}
