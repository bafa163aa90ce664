package delivery

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// A collector that is not known to work gets one request at a time; only a
// small file does not wait for a large one, which may take minutes.
func TestSmallFileDoesNotWaitForALargeOneAtAStranger(t *testing.T) {
	to := newTestQueue(30)
	to.kind = peerUnknown
	take := func(want string) {
		t.Helper()
		got := "none"
		switch batch := to.takeLocked(time.Now(), 30); {
		case len(batch) == 1 && batch[0].item.Size > smallFile:
			got, to.largeSending = "large", to.largeSending+1
		case len(batch) == 1:
			got, to.smallSending = "small", to.smallSending+1
		case len(batch) > 1:
			got = "batch"
		}
		if got != want {
			t.Errorf("took %s, want %s", got, want)
		}
	}
	to.push(largeDelivery())
	to.push(largeDelivery())
	take("large")
	take("none")
	to.push(smallDelivery())
	to.push(smallDelivery())
	take("small")
	take("none")
	to.largeSending = 0
	take("none")
}

func TestOnlyAFirstAttemptIsHashedOnItsWay(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*delivery)
		want   bool
	}{
		{"first attempt", func(*delivery) {}, true},
		{"small enough to hash before", func(d *delivery) { d.item.Size-- }, false},
		{"second attempt", func(d *delivery) { d.attempts = 1 }, false},
		{"to be resumed", func(d *delivery) { d.resume = true }, false},
		{"digest known", func(d *delivery) { d.digest = &spool.Digest{} }, false},
	} {
		d := deliveryOf(streamed)
		tc.change(d)
		if got := d.streams(); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

// Small files that are under way are in memory, or hold a descriptor: however many
// requests are worth having, there are no more of them than underWayMost, and one batch.
func TestSmallFilesUnderWayAreBounded(t *testing.T) {
	for _, c := range []struct {
		size        int64
		bytes, open int64 // at most, at the same time
	}{
		{heldFile, underWayMost + batchBytes, 0},
		{heldFile + 1, 4*underWayMost + quickBytes, 4*underWayMost/heldFile + quickBytes/heldFile},
		{smallFile, 4*underWayMost + quickBytes, 4*underWayMost/smallFile + quickBytes/smallFile},
	} {
		to := newTestQueue(30)
		to.pace = batchFiles
		for range 4096 {
			to.push(deliveryOf(c.size))
		}
		var bytes, files int64
		for {
			batch := to.takeLocked(time.Now(), 30)
			if batch == nil {
				break
			}
			to.count(batch, 1)
			bytes, files = bytes+bytesOf(batch), files+int64(len(batch))
		}
		if to.requests() < fewRequests {
			t.Errorf("files of %d bytes: %d requests under way, want %d, so that some are written while others are synced", c.size, to.requests(), fewRequests)
		}
		if bytes < underWayMost || bytes > c.bytes || c.open > 0 && files > c.open {
			t.Errorf("files of %d bytes: %d files of %d bytes under way in %d requests, want %d to %d bytes and at most %d open",
				c.size, files, bytes, to.requests(), underWayMost, c.bytes, c.open)
		}
	}
}

// Each request costs a collector syncs. A slow one would have much sent again after a cut, and
// files up to heldFile are in memory.
func TestOnlyAQuickCollectorGetsLargeBatches(t *testing.T) {
	for _, c := range []struct {
		pace       int
		size, want int64
	}{
		{paceLeast, 128 << 10, batchBytes},
		{batchFiles, 128 << 10, quickBytes},
		{batchFiles, heldFile, batchBytes},
	} {
		to := newTestQueue(4)
		to.pace = c.pace
		for range batchFiles {
			to.push(deliveryOf(c.size))
		}
		if got := bytesOf(to.takeLocked(time.Now(), 4)); got != c.want {
			t.Errorf("files of %d bytes at a pace of %d: a batch of %d bytes, want %d", c.size, c.pace, got, c.want)
		}
	}
}

// A queue whose collector does not answer leaves as much as it holds. When nothing is left, the
// next goes on all the same, with little.
func TestQueuesShareWhatMayBeOpen(t *testing.T) {
	for size, want := range map[int64][]int{heldFile: {256, 256}, heldFile + 1: {50, 25, openLeast, openLeast, openLeast}} {
		shared := NewOpenFiles(400)
		for range 2 { // those that have ended count no more
			var begun []*delivery
			for i, files := range want {
				to := newTestQueue(30)
				to.pace, to.u.cfg.OpenFiles = batchFiles, shared
				for range 4096 {
					to.push(deliveryOf(size))
				}
				for batch := to.takeLocked(time.Now(), 30); batch != nil; batch = to.takeLocked(time.Now(), 30) {
					to.count(batch, 1)
					begun = append(begun, batch...)
				}
				if to.itemsSending != files {
					t.Errorf("queue %d sends %d files of %d bytes, want %d", i, to.itemsSending, size, files)
				}
			}
			shared.release(append(begun, deliveryOf(size))) // a probe was never counted
		}
	}
}

func TestRequestsGiveTheirOpenFilesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.OpenFiles = NewOpenFiles(80)
		for i := range 50 {
			if err := os.WriteFile(filepath.Join(b.dir, strconv.Itoa(i)), make([]byte, heldFile+1), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		b.net.set(func(string, transfer.Offer, bool) error { return failWith(transfer.Refused, transfer.CodeUnreachable) })
		b.start()
		b.pass(time.Minute)
		b.net.set(nil)
		b.pass(time.Hour)
		b.stop()
		if got, free := len(b.net.got("a")), b.cfg.OpenFiles.free; got != 50 || free != 20 {
			t.Errorf("%d of 50 files have arrived, and %d of 20 may be opened", got, free)
		}
	})
}
