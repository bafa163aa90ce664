//go:build root && linux

package bench

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The image is unmounted even if the benchmark is canceled.
func TestImageIsMeasuredAndUnmounted(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts a file system")
	}
	for _, c := range []struct {
		kind string
		stop bool
	}{{"ext4", false}, {"ext4", true}, {"xfs", false}} {
		cfg := testConfig(t, Workload{Name: Small, Files: 20, FileBytes: 1 << 10})
		cfg.Image, cfg.ImageBytes = c.kind, 512<<20
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		cfg.Progress = func(text string) {
			if c.stop && strings.HasSuffix(text, ": relay") {
				cancel()
			}
		}
		report, err := Run(ctx, cfg)
		switch {
		case c.stop && !errors.Is(err, context.Canceled):
			t.Errorf("got %v", err)
		case !c.stop && err != nil:
			t.Fatal(err)
		case !c.stop && !strings.HasPrefix(report.Machine.FileSystem, c.kind+" on /dev/loop"):
			t.Errorf("measured on %s", report.Machine.FileSystem)
		}
		mustBeCleanedUp(t, cfg.Dir)
		mounts, err := os.ReadFile("/proc/self/mountinfo")
		if err != nil || strings.Contains(string(mounts), cfg.Dir) {
			t.Errorf("%v, still mounted:\n%s", err, mounts)
		}
		if loops, err := exec.Command("losetup", "-a").Output(); err != nil || strings.Contains(string(loops), cfg.Dir) {
			t.Errorf("%v, still attached:\n%s", err, loops)
		}
	}
}

func TestImageTooSmallForTheWorkload(t *testing.T) {
	cfg := testConfig(t, Workload{Name: Large, Files: 1, FileBytes: 200 << 20})
	cfg.Image, cfg.ImageBytes = "ext4", 256<<20
	if _, err := Run(t.Context(), cfg); !errors.Is(err, ErrSpace) {
		t.Errorf("got %v", err)
	}
	mustBeCleanedUp(t, cfg.Dir)
}
