package inbox

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// Requests can be reordered, so a lower watermark may arrive while a higher one is being committed.
// It must not replace the higher one, because the rows between the two are already deleted.
func TestWatermarkNeverDecreases(t *testing.T) {
	x, e := newIndex(), epochKey{spool: testSpool, epoch: 7}
	x.load(map[epochKey]epoch{e: {watermark: 10}})
	x.addWatermark(e, 100)
	w := ledgerWrite{watermarks: x.takeWatermarks()}
	x.addWatermark(e, 50)
	x.recordCommit(w)
	want(t, "watermarks to commit", len(x.takeWatermarks()), 0)
	want(t, "settled", x.isSettled(idKey(spool.ID{Spool: testSpool, Epoch: 7, Seq: 99})), true)
}

// A duplicate may arrive after the commit that drops its row, but before the index records that
// commit. The item must not be treated as new.
func TestDuplicateWhileItsRowIsDropped(t *testing.T) {
	var in *Inbox
	late := make(chan error, 8)
	var armed atomic.Bool
	in = mustInbox(t, disktest.MemDir(t), func(c *Config) {
		c.seams.commit = func(write func() error) error {
			err := write()
			if armed.Load() {
				s, beginErr := in.Begin(arrival(testID(1), "a", "text"))
				if beginErr == nil {
					beginErr = s.Drop()
				}
				late <- beginErr
			}
			return err
		}
	})
	mustPut(t, in, testID(1), "a", "text")
	mustPut(t, in, testID(2), "b", "text") // S9 of the first
	armed.Store(true)
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
	mustPut(t, in, testID(3), "c", "text")
	err := <-late
	var settled *spool.SettledError
	var delivered *spool.DeliveredError
	if !errors.As(err, &settled) && !errors.As(err, &delivered) {
		t.Errorf("late duplicate: got %v, want SettledError or DeliveredError", err)
	}
}
