package copydir

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestRepeatsPredictsWhatARestoredLogSends(t *testing.T) {
	run(t, func(r *rig) {
		r.write("skipped=1")
		r.skip(Existing{Dir: r.src})
		r.write("delivered=1", "changed=1")
		r.start()
		r.want(first, "delivered=1", "changed=1")
		r.ScanOnSchedule()
		r.settle()
		r.write("queued=1")
		r.scan()
		r.stop()
		log, err := os.ReadFile(filepath.Join(r.out, LogPath))
		r.must(err)
		saved := time.Now()
		r.write("changed=2", "new=1")

		got, err := Repeats(r.t.Context(), Existing{Dir: r.src}, log, saved)
		if want := []string{"changed", "new", "queued"}; err != nil || !slices.Equal(got, want) {
			r.t.Errorf("got %q, %v; want %q", got, err, want)
		}
		r.must(os.RemoveAll(filepath.Join(r.out, ".relay")))
		r.start()
		r.want(first, "changed=2", "new=1", "queued=1")
	})
}
