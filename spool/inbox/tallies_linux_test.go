package inbox

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func keepsTallies(c *Config) { c.OnConflict = ConflictReplace }

// putTallied delivers a file, and returns the tally of its outbox afterwards.
func putTallied(in *Inbox, outbox spool.SpoolID, seq uint64, confirmed spool.Tally) (spool.Tally, error) {
	a := arrival(spool.ID{Spool: outbox, Epoch: 7, Seq: seq}.String(), "list", "text")
	a.Confirmed = &confirmed
	_, err := put(in, a, "text")
	tally, _ := in.Tally(outbox)
	return tally, err
}

// The inbox is never reopened, as in a snapshot that includes the memory.
func TestLaterDeliveriesDoNotHideARollback(t *testing.T) {
	in, other := mustInbox(t, t.TempDir(), keepsTallies), spool.SpoolID{9}
	for i, step := range []struct {
		what            string
		outbox          spool.SpoolID
		confirmed, want spool.Tally
	}{
		{"first file", testSpool, spool.Tally{}, spool.Tally{Files: 1}},
		{"another sender", other, spool.Tally{}, spool.Tally{Files: 1}},
		{"one file is lost", testSpool, spool.Tally{Files: 2}, spool.Tally{Rollbacks: 1, Files: 1}},
		{"the response is lost too", testSpool, spool.Tally{Files: 2}, spool.Tally{Rollbacks: 1, Files: 2}},
		{"a query has found the next rollback", testSpool, spool.Tally{Rollbacks: 2}, spool.Tally{Rollbacks: 2, Files: 1}},
		{"the other sender lacks nothing", other, spool.Tally{Files: 1}, spool.Tally{Files: 2}},
	} {
		got, err := putTallied(in, step.outbox, uint64(i+1), step.confirmed)
		wantErr(t, step.what, err, nil)
		want(t, step.what, got, step.want)
	}
}

func TestComparisonsDoNotHideARollback(t *testing.T) {
	in := mustInbox(t, t.TempDir(), keepsTallies)
	for _, step := range []struct{ confirmed, want spool.Tally }{
		{spool.Tally{}, spool.Tally{Files: 5}},
		{spool.Tally{Files: 6}, spool.Tally{Rollbacks: 1, Files: 5}},
	} {
		wantErr(t, "count", in.CountIdentical(testSpool, step.confirmed, 5), nil)
		got, _ := in.Tally(testSpool)
		want(t, "tally", got, step.want)
	}
}

func TestPowerCutIsNoRollback(t *testing.T) {
	for n, isDone := 1, false; !isDone && !t.Failed(); n++ {
		dir, fd := mustTagDir(t), disktest.New(t)
		mustClose(t, mustInbox(t, dir, keepsTallies))
		fd.FailAt(n, disktest.ErrPowerCut)
		var stated spool.Tally
		if in, err := faultInbox(dir, fd, keepsTallies); err == nil {
			stated, err = putTallied(in, testSpool, 1, stated)
			isDone = err == nil && in.CountIdentical(testSpool, stated, 2) == nil
			stated, _ = in.Tally(testSpool)
			_ = in.Close() // fails after the power cut
		}
		fd.Restore(nil, dir)
		in := mustInbox(t, dir, keepsTallies)
		if stored, _ := in.Tally(testSpool); stored.IsBehind(stated) {
			t.Errorf("power cut at operation %d: stated %+v, stored %+v", n, stated, stored)
		}
		mustClose(t, in)
	}
}

func TestInboxThatIsNotOpenStatesNoTally(t *testing.T) {
	_, ok := Unavailable(spool.ErrLocked).Tally(testSpool)
	want(t, "has a tally", ok, false)
}
