//go:build unix

package inbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// rival is a version of the file "a". Its times are days from now.
type rival struct {
	from, hops   string
	outbox       byte
	mtime, found int
	isForwarded  bool
	wins         bool
}

func (v rival) arrival(content string) spool.Arrival {
	seq := spool.SeqAt(time.Now().AddDate(0, 0, v.found))
	a := arrival(spool.ID{Spool: spool.SpoolID{v.outbox}, Epoch: 1, Seq: seq}.String(), "a", content)
	a.MTime, a.Position = time.Now().AddDate(0, 0, v.mtime), spool.Position{Run: 1, Seq: seq}
	a.From, a.Hops, a.Wins = v.from, v.hops, v.wins
	if v.isForwarded {
		a.Position.Run = 0
	}
	return a
}

func replacing(c *Config) { c.OnConflict = ConflictReplace }

// outcomeOf returns "stored", "harmless" or the winner.
func outcomeOf(r spool.Receipt, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case !r.Superseded:
		return "stored" + r.Winner
	case r.Harmless:
		return "harmless" + r.Winner
	}
	return r.Winner
}

func TestReceiptSaysWhoseVersionWasKept(t *testing.T) {
	north := rival{from: "north", hops: "n1", outbox: 1, mtime: -2, found: -2}
	nameless := rival{from: "_token-5f", hops: "n1", outbox: 1, mtime: -2, found: -2}
	for what, c := range map[string]struct {
		first, second rival
		want          string
	}{
		"found later on the node":     {north, rival{from: "north", hops: "n1", outbox: 2, mtime: -9, found: -1}, "stored"},
		"invited again":               {north, rival{from: "North", hops: "n2", outbox: 2, mtime: -9, found: -1}, "stored"},
		"found earlier on the node":   {rival{from: "north", outbox: 1, mtime: -9, found: -1}, rival{from: "north", outbox: 2, mtime: -2, found: -2}, "north"},
		"clock corrected":             {rival{from: "north", outbox: 1, mtime: 9, found: 9}, rival{from: "north", outbox: 2, mtime: -9}, "stored"},
		"clock still ahead":           {rival{from: "north", outbox: 1, mtime: 9, found: 9}, rival{from: "north", outbox: 2, mtime: 8, found: 8}, "north"},
		"forwarded by the node":       {north, rival{from: "north", outbox: 2, mtime: -9, found: -1, isForwarded: true}, "north"},
		"other node, older":           {north, rival{from: "south", hops: "n1", outbox: 2, mtime: -9, found: -1}, "north"},
		"other node, newer":           {north, rival{from: "south", outbox: 2, mtime: -1, found: -1}, "stored"},
		"other node, wins":            {north, rival{from: "south", outbox: 2, mtime: -9, found: -9, wins: true}, "stored"},
		"own outbox":                  {north, rival{from: "north", outbox: 1, mtime: -1, found: -3}, "harmless"},
		"own outbox, wins":            {north, rival{from: "north", outbox: 1, mtime: -1, found: -3, wins: true}, "harmless"},
		"one token on the same node":  {nameless, rival{from: "_token-5f", hops: "n1", outbox: 2, mtime: -9, found: -1}, "stored"},
		"one token on different ones": {nameless, rival{from: "_token-5f", hops: "n2", outbox: 2, mtime: -9, found: -1}, "_token-5f"},
		"no names":                    {rival{outbox: 1, mtime: -2, found: -2}, rival{outbox: 2, mtime: -9, found: -1}, spool.UnknownSender},
	} {
		dir := t.TempDir()
		in := mustInbox(t, dir, replacing)
		want(t, what, outcomeOf(put(in, c.first.arrival("one"), "one")), "stored")
		second := c.second.arrival("two")
		want(t, what, outcomeOf(put(in, second, "two")), c.want)
		want(t, what, files(t, dir) == "a=two", c.want == "stored")
		for range 2 { // the row is PREPARED at first, and DELIVERED after the restart
			progress, err := in.Progress(second.Key)
			wantErr(t, what, err, nil)
			want(t, what+", repeated", outcomeOf(*progress.Receipt, nil), c.want)
			mustClose(t, in)
			in = mustInbox(t, dir, replacing)
		}
	}
}

func TestSmallLeadOfAClockKeepsTheOrderOfItsNode(t *testing.T) {
	now := time.Now()
	foundAt := func(outbox byte, found time.Duration) version {
		seq := spool.SeqAt(now.Add(found))
		return version{id: spool.ID{Spool: spool.SpoolID{outbox}, Seq: seq}, position: spool.Position{Run: 1, Seq: seq}, sender: "north"}
	}
	later, delayed := foundAt(1, 4*time.Minute), foundAt(2, -time.Minute) // by a clock that is ten minutes ahead
	later.arrived = now.Add(-6 * time.Minute)
	delayed.arrived = now
	want(t, "the later version stays", later.supersedes(delayed), true)
}

func TestIdenticalContentIsNoConflict(t *testing.T) {
	for _, size := range []int{1, largeFile} {
		dir := t.TempDir()
		in := mustInbox(t, dir, replacing)
		content := strings.Repeat("x", size)
		send := func(from string, outbox byte, mtime int) string {
			return outcomeOf(put(in, rival{from: from, outbox: outbox, mtime: mtime}.arrival(content), content))
		}
		want(t, "first", send("north", 1, -1), "stored")
		want(t, "identical", send("south", 2, -2), "harmless")
		wantErr(t, "edit", os.WriteFile(filepath.Join(dir, "a"), []byte(strings.Repeat("y", size)), 0o600), nil)
		want(t, "edited", send("west", 3, -2), "north")
	}
}

func TestLossSurvivesAFailureOfEachStep(t *testing.T) {
	for step, hasFailed := 0, true; hasFailed; step++ {
		dir := disktest.MemDir(t)
		faults := disktest.New(t)
		in := mustInbox(t, dir, replacing, func(c *Config) { c.OpenDir = faults.Open })
		want(t, "first", outcomeOf(put(in, rival{from: "north", outbox: 1, mtime: -1}.arrival("one"), "one")), "stored")
		late := rival{from: "south", outbox: 2, mtime: -2}.arrival("two")
		ops := 0
		faults.FailWhen(func(op disktest.Op) error { // like a crash, it prevents all later changes
			if op.Kind != "remove" && op.Kind != "dirsync" {
				return nil
			}
			ops++
			if ops > step {
				return syscall.EIO
			}
			return nil
		})
		_, err := put(in, late, "two")
		hasFailed = err != nil
		_ = in.Close() // it may report the fault

		in = mustInbox(t, dir, replacing, func(c *Config) { c.OpenDir = disk.Open })
		got := outcomeOf(put(in, late, "two"))
		if progress, err := in.Progress(late.Key); err == nil {
			got = outcomeOf(*progress.Receipt, nil)
		}
		want(t, fmt.Sprint("step ", step), got, "north")
		want(t, "files", files(t, dir), "a=one")
	}
}
