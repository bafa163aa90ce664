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

// nodeTimeout is for a node to become ready, and to end after it was told to. One that is
// busy gives its requests ten seconds and then syncs what is done, which waits for the disk.
const nodeTimeout = time.Minute

// start starts a node, in an environment without what would change its configuration. Its
// warnings go to standard error. It is among the nodes until the context ends; then it is
// ended as an operator does it, and what it used is in used.
func (m measurement) start(ctx context.Context, nodes *errgroup.Group, r *relay, name string, used *Usage) error {
	cmd := exec.CommandContext(ctx, m.cfg.Binary, "start", "--config", filepath.Join(r.dir, name+".yaml"))
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "BUCKET_RELAY_") })
	if m.cfg.Key {
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_KEY_FILE="+filepath.Join(r.dir, keyFile))
	}
	if m.cfg.ProfileDir != "" {
		file := fmt.Sprintf("%s-%d-%s.pprof", m.w.Name, m.run+1, name)
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_CPUPROFILE="+filepath.Join(m.cfg.ProfileDir, file))
	}
	cmd.Stderr, cmd.WaitDelay = os.Stderr, nodeTimeout
	cmd.Cancel = func() error {
		used.PeakRSS = append(used.PeakRSS, peakRSS(cmd.Process.Pid))
		return cmd.Process.Signal(syscall.SIGTERM)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the %s: %w", name, err)
	}
	nodes.Go(func() error {
		_ = cmd.Wait() // how it ended is in its state
		if state := cmd.ProcessState; ctx.Err() == nil || !state.Success() {
			return fmt.Errorf("%w: the %s exited: %s", ErrStalled, name, state)
		}
		used.CPUSeconds = append(used.CPUSeconds, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
		return nil
	})
	return nil
}

// awaitReady waits for the node with this port of its admin API. The probe needs no token.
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
			return false, nil // it does not listen yet
		}
		return resp.StatusCode == http.StatusOK, resp.Body.Close()
	})
}

// peakRSS returns the most memory that a running process had at a time, in bytes, or 0
// where there is no /proc. What is known of a process that has ended will not do: there
// the memory of the one that started it counts too.
func peakRSS(pid int) float64 {
	proc, _ := procfs.NewProc(pid)
	status, _ := proc.NewStatus()
	return float64(status.VmHWM)
}
