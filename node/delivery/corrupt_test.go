package delivery

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestFileThatIsCorruptedWhileItWaitsBecomesADeadLetter(t *testing.T) {
	for _, size := range []int{10, schedule.MaxBufferedSize + 1, schedule.MaxSmallSize + 1, minStreamedSize} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "x"))
			b.r.Paused = func(fsm.ClusterName, fsm.CollectorID) Pause { return Pause{Reason: "paused"} }
			content := bytes.Repeat([]byte("x"), size)
			if err := os.WriteFile(filepath.Join(b.dir, "a"), content, 0o640); err != nil {
				t.Fatal(err)
			}
			b.start()
			b.pass(time.Minute)
			b.stop()

			path := filepath.Join(b.dir, b.left()[0])
			before, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			content[size/2] ^= 1
			if err := errors.Join(os.WriteFile(path, content, 0), os.Chtimes(path, time.Time{}, before.ModTime())); err != nil {
				t.Fatal(err)
			}
			b.r.Paused = nil
			b.start()
			for range 2 { // a retry does not make the file valid
				b.pass(time.Minute)
				if dead := b.dead(); len(dead) != 1 || dead[0].Reason.Code != outbox.CodeCorrupt {
					t.Fatalf("%d bytes: dead letters: %+v", size, dead)
				}
				b.wantHas("x")
				b.retry()
			}
		})
	}
}
