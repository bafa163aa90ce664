package mount

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestProbeNamesDeadAndHungPaths(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		failed := probe([]string{"hung", "dead", dir, dir + "/missing"}, func(path string) error {
			switch path {
			case "hung":
				<-t.Context().Done()
			case "dead":
				return syscall.EIO
			}
			return lookUp(path)
		})
		if len(failed) != 2 || !errors.Is(failed["hung"], errNoResponse) || !errors.Is(failed["dead"], syscall.EIO) {
			t.Errorf("got %v", failed)
		}
	})
}
