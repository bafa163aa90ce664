package each

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWatchReportsOnlyAnInaccessibleJournal(t *testing.T) {
	runtime.LockOSThread() // never unlocked, because root gives up this thread's capabilities
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		t.Fatal(err)
	}
	for name, isReported := range map[string]bool{".": false, ".relay": false, ".relay/each": true} {
		w := Watch{Inbox: t.TempDir()}
		closed := filepath.Join(w.Inbox, name)
		if err := errors.Join(os.MkdirAll(closed, 0o700), os.Chmod(closed, 0)); err != nil {
			t.Fatal(err)
		}
		_, countErr := w.Count()
		if _, err := w.Activity(); (countErr != nil) != isReported || (err != nil) != isReported {
			t.Errorf("%s is inaccessible: got %v and %v", name, countErr, err)
		}
	}
}
