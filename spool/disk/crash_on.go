//go:build crashpoints

package disk

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
)

// armed is read once from BUCKET_RELAY_CRASH, which has the form <point> or <point>:<n>. The
// process is killed when it reaches the point for the n-th time. The default is 1.
var armed = sync.OnceValue(func() *trap {
	point, nth, _ := strings.Cut(os.Getenv("BUCKET_RELAY_CRASH"), ":")
	if point == "" {
		return nil
	}
	n, err := strconv.Atoi(nth)
	if err != nil || n < 1 {
		n = 1
	}
	return &trap{point: CrashPoint(point), left: n}
})

type trap struct {
	point CrashPoint
	mu    sync.Mutex
	left  int // guarded by mu
}

// Crash kills the process if p is the armed point and has been reached often enough. As with
// SIGKILL, nothing is flushed and no deferred call runs.
func Crash(p CrashPoint) {
	t := armed()
	if t == nil || t.point != p {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left--
	if t.left > 0 {
		return
	}
	fmt.Fprintf(os.Stderr, "crash point %s reached\n", p)
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Kill()
	}
	select {} // wait for the signal
}
