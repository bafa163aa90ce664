//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func offeredAt(queue string, seq uint64) Offered {
	return Offered{Name: "a", Queue: queue, Position: spool.Position{Run: 1, Seq: seq}}
}

var lostToNorth = spool.Receipt{Superseded: true, Winner: "north"}

// winners lists the winners of the outbox's losses, with the number of names.
func winners(o *Outbox) (text string) {
	for _, count := range o.Conflicts().Count(func(Loss) bool { return true }) {
		text += fmt.Sprint(count.Example.Winner, ":", count.Files)
	}
	return text
}

func TestLossLastsUntilALaterVersionIsDelivered(t *testing.T) {
	type receipt struct {
		queue string
		seq   uint64
		spool.Receipt
	}
	lost := receipt{"c@x", 2, lostToNorth}
	for what, c := range map[string]struct {
		receipts []receipt
		want     string
	}{
		"lost":                     {[]receipt{lost}, "north:1"},
		"lost at two inboxes":      {[]receipt{lost, {"c@y", 2, lostToNorth}}, "north:1"},
		"later version":            {[]receipt{lost, {"c@x", 3, spool.Receipt{}}}, ""},
		"later identical version":  {[]receipt{lost, {"c@x", 3, spool.Receipt{Superseded: true, Harmless: true}}}, ""},
		"resent":                   {[]receipt{lost, {"c@x", 2, spool.Receipt{}}}, ""},
		"later version elsewhere":  {[]receipt{lost, {"c@y", 3, spool.Receipt{}}}, "north:1"},
		"earlier version":          {[]receipt{lost, {"c@x", 1, spool.Receipt{}}}, "north:1"},
		"earlier loss":             {[]receipt{lost, {"c@x", 1, lostToNorth}, {"c@x", 1, spool.Receipt{}}}, "north:1"},
		"late receipt":             {[]receipt{{"c@x", 3, spool.Receipt{}}, lost}, ""},
		"repeated from an old row": {[]receipt{lost, {"c@x", 2, spool.Receipt{Duplicate: true}}}, "north:1"},
	} {
		d := newOutboxDir(t)
		o := d.mustOpen()
		for _, r := range c.receipts {
			o.Conflicts().Record(offeredAt(r.queue, r.seq), r.Receipt)
			want(t, "sync", o.Conflicts().Sync(), nil)
		}
		want(t, what, winners(o), c.want)
		mustClose(t, o)
		want(t, what+", after a restart", winners(d.mustOpen()), c.want)
	}
}

func TestLossIsCountedAndReportedOnce(t *testing.T) {
	c := newOutboxDir(t).mustOpen().Conflicts()
	for i, queue := range []string{"c@x", "c@y", "c@x"} {
		_, isNew := c.Record(offeredAt(queue, 2), lostToNorth)
		want(t, queue, isNew, i < 2)
	}
	files, _ := c.Lost()
	want(t, "files", files, 1)
}

func TestFileStaysUntilItsLossIsStored(t *testing.T) {
	for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
		d, faults := newOutboxDir(t), disktest.New(t)
		d.moveIn("a", "1")
		o := d.mustOpen(mode("rename"), func(c *Config) { c.OpenDir = faults.Open })
		items := mustPick(t, o, 1)
		o.Conflicts().Record(offeredAt(testQueue, 2), lostToNorth)
		faults.FailWhen(func(op disktest.Op) error {
			if op.Kind == "create" {
				return fault
			}
			return nil
		})
		_, err := mustQueue(t, o, testQueue).Finish(t.Context(), items)
		want(t, "the file stays", err != nil, errors.Is(fault, syscall.EIO))
		faults.FailWhen(func(disktest.Op) error { return nil })
		want(t, "sync", o.Conflicts().Sync(), nil)
		mustClose(t, o)
		want(t, "after a restart", winners(d.mustOpen()), "north:1")
	}
}

func TestFileOfConflictsIsBoundedAndSurvivesATornLine(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen()
	for round := range uint64(4) {
		for seq := range uint64(minConflictLines / 2) {
			o.Conflicts().Record(offeredAt("c@x", round*minConflictLines+seq), lostToNorth)
		}
		want(t, "sync", o.Conflicts().Sync(), nil)
	}
	mustClose(t, o)
	path := d.join(relayName, conflictsName)
	text, err := os.ReadFile(path)
	want(t, "read", err, nil)
	want(t, "lines", strings.Count(string(text), "\n"), 1)

	want(t, "tear", os.WriteFile(path, append(text, `{"na`...), 0o640), nil)
	o = d.mustOpen()
	o.Conflicts().Record(Offered{Name: "b", Queue: "c@x"}, lostToNorth)
	want(t, "sync", o.Conflicts().Sync(), nil)
	mustClose(t, o)
	want(t, "losses", winners(d.mustOpen()), "north:2")
}

func TestRequestToWinAppliesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newOutboxDir(t)
		o := d.mustOpen()
		for _, queue := range []string{"c@x", "c@y", "d@"} {
			o.Conflicts().SetWins("a", queue)
		}
		want(t, "sync", o.Conflicts().Sync(), nil)
		mustClose(t, o)
		c := d.mustOpen().Conflicts()
		want(t, "another inbox", c.Wins(offeredAt("c@z", 1)), false)
		for _, queue := range []string{"c@x", "d@p"} {
			v := offeredAt(queue, 1)
			v.Wins = c.Wins(v)
			want(t, queue, v.Wins, true)
			c.Record(v, spool.Receipt{})
			want(t, queue+", after its receipt", c.Wins(v), false)
		}
		want(t, "unused", c.Wins(offeredAt("c@y", 1)), true)
		time.Sleep(ConflictTime)
		want(t, "expired", c.Wins(offeredAt("c@y", 1)), false)
	})
}
