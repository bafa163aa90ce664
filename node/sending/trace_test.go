package sending

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestHungDirectoryHoldsOneProbeAndNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &role{monitor: new(disk.Monitor)}
		opened := make(chan string, 3)
		hang := func(dir string) (disk.Dir, error) {
			opened <- dir
			<-t.Context().Done()
			return nil, fs.ErrClosed
		}
		for range cap(opened) {
			if _, err := r.probePaths(hang, "a"); !errors.Is(err, diskguard.ErrStalled) || len(opened) != 1 {
				t.Errorf("got %v with %d probes", err, len(opened))
			}
		}
	})
}
