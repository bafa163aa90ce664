package bench

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"
)

// nodeTimeout limits how long a node may take to become ready, or to exit after SIGTERM. A busy node
// gives its requests ten seconds and then waits for a final sync.
const nodeTimeout = time.Minute

// command returns a command of the binary, without the environment variables that could change its
// configuration. When ctx ends, the process gets SIGTERM.
func (m measurement) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, m.cfg.Binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "BUCKET_RELAY_") })
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = nodeTimeout
	return cmd
}

// start starts a node, and adds a goroutine that waits for it to the given errgroup. The node's warnings go to standard
// error. When ctx ends, the node gets SIGTERM, and its resource usage is recorded in the given
// Usage.
func (m measurement) start(ctx context.Context, nodes *errgroup.Group, r *relay, name string, used *Usage) error {
	cmd := m.command(ctx, "start", "--config", filepath.Join(r.dir, name+".yaml"))
	if m.cfg.Key {
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_KEY_FILE="+filepath.Join(r.dir, keyFile))
	}
	if m.cfg.ProfileDir != "" {
		file := fmt.Sprintf("%s-%d-%s.pprof", m.w.Name, m.run+1, name)
		if m.isDefault {
			file = "default-" + file
		}
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_CPUPROFILE="+filepath.Join(m.cfg.ProfileDir, file))
	}
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error {
		used.PeakRSS = append(used.PeakRSS, peakRSS(cmd.Process.Pid))
		return cmd.Process.Signal(syscall.SIGTERM)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the %s: %w", name, err)
	}
	nodes.Go(func() error {
		_ = cmd.Wait() // ProcessState has the result
		if state := cmd.ProcessState; ctx.Err() == nil || !state.Success() {
			return fmt.Errorf("%w: the %s exited: %s", ErrStalled, name, state)
		}
		used.CPUSeconds = append(used.CPUSeconds, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
		return nil
	})
	return nil
}

// awaitReady waits until the node whose admin API is on port is ready. The probe needs no token.
func awaitReady(ctx context.Context, port any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, nodeTimeout, fmt.Errorf("%w: a node is not ready after %v", ErrStalled, nodeTimeout))
	defer cancel()
	probe, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/readyz", port), nil)
	if err != nil {
		return err
	}
	direct := &http.Transport{DisableKeepAlives: true}
	return pollUntil(ctx, pollInterval, func() (bool, error) {
		resp, err := direct.RoundTrip(probe)
		if err != nil {
			return false, nil // not listening yet
		}
		return resp.StatusCode == http.StatusOK, resp.Body.Close()
	})
}

// peakRSS returns the peak resident memory of a running process in bytes, or 0 without /proc. The
// rusage of an exited process is unsuitable, because it includes the memory of the parent.
func peakRSS(pid int) float64 {
	proc, _ := procfs.NewProc(pid)
	status, _ := proc.NewStatus()
	return float64(status.VmHWM)
}
