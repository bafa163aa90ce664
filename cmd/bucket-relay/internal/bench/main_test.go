//go:build !windows

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/node"
)

// TestMain lets the test binary act as `bucket-relay start --config FILE`, so that the benchmark can
// use it for its nodes.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "start" {
		if err := runNode(os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

func runNode(config string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if order := os.Getenv(bareVar); order != "" && order != "ours" {
		return runBare(ctx, config, order)
	}
	cfg, err := node.Load(config, os.Getenv, node.Overrides{})
	if err != nil {
		return err
	}
	if os.Getenv(needsKeyVar) != "" && cfg.Security.KeyFile == "" {
		return errors.New("no key")
	}
	n, err := node.Open(ctx, cfg, "test", nil)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case err = <-n.Failed():
		fmt.Fprintln(os.Stderr, err)
	}
	if err := n.Close(); err != nil {
		return err
	}
	for _, c := range cfg.Collectors {
		if name := os.Getenv(corruptVar); name != "" {
			if err := os.Truncate(filepath.Join(c.Spool, name), 3); !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// corruptVar names a file that a node truncates in its inbox before it exits, if the file exists.
const corruptVar = "BENCH_TEST_CORRUPT"

// needsKeyVar makes a node fail if it has no network key.
const needsKeyVar = "BENCH_TEST_NEEDS_KEY"

// testConfig returns a Config that uses a temporary directory and runs the test binary as its nodes.
func testConfig(t testing.TB, workloads ...Workload) Config {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return Config{Dir: t.TempDir(), Binary: self, Version: "test", Workloads: workloads, Runs: 1, Seed: 7, Progress: func(string) {}}
}

// mustBeCleanedUp fails the test if dir is not empty, or if a process with dir in its arguments is
// running.
func mustBeCleanedUp(t *testing.T, dir string) {
	t.Helper()
	left, err := os.ReadDir(dir)
	if err != nil || len(left) > 0 {
		t.Errorf("left in %s: %v, %v", dir, left, err)
	}
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range lines {
		line, err := os.ReadFile(path)
		if err == nil && strings.Contains(string(line), dir) {
			t.Errorf("%s still runs: %q", filepath.Dir(path), line)
		}
	}
}

func mustWrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
