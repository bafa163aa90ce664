//go:build unix

package outbox

import (
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestAnUnreadableFileStaysWithAReason(t *testing.T) {
	if unix.Getuid() == 0 {
		t.Skip("root can read every file")
	}
	for _, m := range []intake.Readiness{intake.Auto, intake.Rename, intake.Quiet, intake.DoneFile} {
		d := newOutboxDir(t)
		o := d.mustOpen(mode(m), watched)
		d.write(".a", "1")
		d.write("a.done", "")
		if err := os.Chmod(d.join(".a"), 0); err != nil {
			t.Fatal(err)
		}
		d.rename(".a", "a")
		if m != intake.DoneFile {
			d.remove("a.done")
		}
		mustStay(t, o, "a", intake.Unreadable(unix.EACCES))
		woken, timeout := 0, time.After(300*time.Millisecond)
		for waiting := true; waiting; { // the events of the claim and the put-back must not cause a loop
			select {
			case <-o.Wake():
				woken++
				mustPickNothing(t, o)
			case <-timeout:
				waiting = false
			}
		}
		if woken > 5 {
			t.Errorf("%s: woken %d times, want at most 5", m, woken)
		}
		if names := d.names(); !slices.Contains(names, "a") || o.Stats().Claimed != 0 {
			t.Errorf("%s: left %v, stats %+v", m, names, o.Stats())
		}
	}
}
