//go:build unix

package outbox

import (
	"fmt"
	"math"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A file that was reported as queued survives a power cut at any step, and no partial copy is queued.
func TestResendSurvivesAPowerCut(t *testing.T) {
	for step, reached := 1, true; reached; step++ {
		d, archive, sim := newOutboxDir(t), newOutboxDir(t), disktest.New(t)
		archive.write("a", "content")
		o := d.mustOpen(inArchive(archive), func(c *Config) { c.OpenDir = sim.Open })
		files := mustListArchive(t, o)
		sim.FailAt(step, disktest.ErrPowerCut)
		errs, err := o.Resend(t.Context(), files, admitAll)
		reached = len(sim.Ops()) >= step
		mustClose(t, o)
		sim.Restore(nil, d.path)
		o = d.mustOpen(inArchive(archive))
		items := mustTake(t, o)
		if len(items) > 1 || len(items) == 0 && err == nil && errs[0] == nil {
			t.Errorf("step %d: %d files are queued after %v, %v", step, len(items), errs, err)
		}
		for _, it := range items {
			want(t, "content", mustRead(t, o, it), "content")
		}
		if _, err := os.Stat(d.join(relayName, resendName(0))); err == nil {
			t.Errorf("step %d: the copy was left behind", step)
		}
		mustClose(t, o)
	}
}

// A file is reported as queued only if it is, and an ordered outbox leaves no gap. The files 1 and 3
// have two queues, so their claims take other steps than that of file 2.
func TestResendSurvivesADiskErrorAtEveryStep(t *testing.T) {
	names := []string{"1", "2", "3"}
	admit := func(f intake.File) intake.File {
		if f.Name == "2" {
			return routeTo("c@a")
		}
		return routeTo("c@a", "c@b")
	}
	archive := newOutboxDir(t)
	var files []Archived
	for _, name := range names {
		archive.write(name, name)
		files = append(files, Archived{Name: name, Path: name, Size: 1})
	}
	// A second error in a row leaves the claim unfinished when Resend returns.
	for ordered, moreErrors := range map[bool]int{false: 1, true: 0} {
		for step := range disktest.Steps(t, math.MaxInt, 1, 0) {
			d, sim := newOutboxDir(t), disktest.New(t)
			o := d.mustOpen(inArchive(archive), func(c *Config) { c.OpenDir, c.Ordered = sim.Open, ordered })
			sim.FailAt(step, syscall.EIO, moreErrors)
			errs, err := o.Resend(t.Context(), files, admit)
			reached := len(sim.Ops()) >= step
			sim.FailWhen(nil)
			want(t, "error of the retry", o.resender.finish(), nil)
			q := mustQueue(t, o, "c@a")
			items, dequeueErr := q.Dequeue(t.Context(), len(files)+1)
			var queued []string
			for _, it := range items {
				queued = append(queued, mustReadIn(t, q, it))
			}
			where := fmt.Sprintf("ordered %t, step %d: %v are queued after %v, %v", ordered, step, queued, errs, err)
			if dequeueErr != nil || ordered && !slices.Equal(queued, names[:len(queued)]) {
				t.Errorf("%s (%v)", where, dequeueErr)
			}
			for i := range errs {
				if (errs[i] == nil) != slices.Contains(queued, names[i]) {
					t.Error(where)
				}
			}
			mustClose(t, o)
			if !reached {
				break
			}
		}
	}
}
