package delivery

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestOnlyAFirstAttemptIsHashedOnItsWay(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*file)
		want   bool
	}{
		{"first attempt", func(*file) {}, true},
		{"small enough to hash before", func(d *file) { d.item.Size-- }, false},
		{"second attempt", func(d *file) { d.attempts = 1 }, false},
		{"to be resumed", func(d *file) { d.resume = true }, false},
		{"digest known", func(d *file) { d.digest = &spool.Digest{} }, false},
	} {
		d := &file{item: outbox.Item{Size: minStreamedSize}}
		tc.change(d)
		if got := mayStream(d); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestRequestsGiveTheirOpenFilesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.OpenFiles = NewOpenFiles(80)
		for i := range 50 {
			if err := os.WriteFile(filepath.Join(b.dir, strconv.Itoa(i)), make([]byte, schedule.MaxBufferedSize+1), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		b.net.set(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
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
