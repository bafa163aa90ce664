//go:build !windows

package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestRunMeasuresEverything(t *testing.T) {
	tier.Full(t)
	cfg := testConfig(t,
		Workload{Name: Small, Files: 40, FileBytes: 1 << 10},
		Workload{Name: Medium, Files: 10, FileBytes: 100 << 10},
		Workload{Name: Large, Files: 1, FileBytes: 16<<20 + 5},
		Workload{Name: Latency, Files: 5, FileBytes: 1 << 10, Every: 10 * time.Millisecond},
		Workload{Name: Queue, Files: 1500, FileBytes: 1 << 10},
		Workload{Name: Backlog, Files: 1500, FileBytes: 1 << 10})
	cfg.Runs = 2
	report, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	mustBeCleanedUp(t, cfg.Dir)
	for i, row := range report.Rows {
		r, runs := row.Relay, 2
		if row.Name == Backlog {
			runs = 1
		}
		if row.Name != cfg.Workloads[i].Name || row.Error != "" || r.Arrived != row.Files ||
			len(row.Ratio) != runs || row.Ratio.At(0) <= 0 || len(r.Seconds) != runs || r.Seconds.At(0) <= 0 || r.FirstSeconds.At(0) <= 0 {
			t.Errorf("row %+v", row)
		}
		for _, u := range []Usage{r.Uploader, r.Collector} {
			if u.CPUSeconds.At(0) <= 0 || len(u.PeakRSS) != runs || u.PeakRSS[0] > 1<<30 {
				t.Errorf("%s: usage %+v", row.Name, u)
			}
		}
		if (len(row.Limit.Seconds) == 0) != row.prefilled() || (len(r.Latency.P99) == runs) != (row.Name == Latency) {
			t.Errorf("%s: limit %v, relay %v", row.Name, row.Limit, r)
		}
	}
	if m := report.Machine; m.Cores < 1 || m.Platform == "" {
		t.Errorf("machine %+v", m)
	}
	mustHaveReleasedFields(t, report)
}

func TestAcknowledgeIsComparedWithTheDefault(t *testing.T) {
	cfg := testConfig(t, Workload{Name: Processed, Files: 20, FileBytes: 100}, Workload{Name: Retained, Files: 20, FileBytes: 100})
	report, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range report.Rows {
		if row.Against != "default" || len(row.Limit.Seconds) > 0 || row.Ratio.At(0) != row.Default.Seconds.At(0)/row.Relay.Seconds.At(0) {
			t.Errorf("row %+v", row)
		}
		for _, r := range []Relay{row.Relay, row.Default} {
			if r.Arrived != row.Files || (len(r.ReleasedSeconds) == 1) != row.hasConsumer() {
				t.Errorf("%s: %+v", row.Name, r)
			}
		}
	}
	m := measurement{cfg: cfg, w: cfg.Workloads[1], row: &Row{}, files: content{files: 20, size: 100}}
	dir := t.TempDir()
	if err := m.relay(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if retained, err := list(filepath.Join(dir, "outbox", ".relay", "queues", "inbox@inbox_1"), -1); len(retained) != 20 {
		t.Errorf("the uploader retains %d files, want 20: %v", len(retained), err)
	}
}

func TestKeyOptionGivesNodesANetworkKey(t *testing.T) {
	t.Setenv(needsKeyVar, "1")
	cfg := testConfig(t, Workload{Name: Small, Files: 20, FileBytes: 100})
	for _, cfg.Key = range []bool{false, true} {
		if report, err := Run(t.Context(), cfg); (err == nil) != cfg.Key || report.Key != cfg.Key {
			t.Errorf("key %v: the report says %v: %v", cfg.Key, report.Key, err)
		}
	}
}

// TestStopCleansUp cancels the benchmark at each kind of step.
func TestStopCleansUp(t *testing.T) {
	for _, at := range []string{"limit", "creating files", "relay", "floor"} {
		t.Run(at, func(t *testing.T) {
			cfg := testConfig(t, Workload{Name: Latency, Files: 2, FileBytes: 10, Every: time.Hour})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			switch at {
			case "floor":
				cfg.Workloads = []Workload{{Name: Small, Files: 20, FileBytes: 1}}
			case "creating files", "relay":
				cfg.Workloads = []Workload{{Name: Queue, Files: 3000, FileBytes: 1}}
			}
			cfg.Progress = func(text string) {
				if strings.HasSuffix(text, ": "+at) {
					cancel()
				}
			}
			if _, err := Run(ctx, cfg); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v", err)
			}
			mustBeCleanedUp(t, cfg.Dir)
		})
	}
}

func TestNodeExitIsAnError(t *testing.T) {
	cfg := testConfig(t, Workload{Name: Queue, Files: 1, FileBytes: 1})
	cfg.Binary = filepath.Join(t.TempDir(), "broken")
	mustWrite(t, cfg.Binary, "#!/bin/sh\nexit 3\n")
	if err := os.Chmod(cfg.Binary, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := Run(t.Context(), cfg)
	if !errors.Is(err, ErrStalled) || !strings.Contains(err.Error(), "queue, run 1") || !strings.Contains(err.Error(), "collector exited: exit status 3") {
		t.Errorf("got %v", err)
	}
	mustBeCleanedUp(t, cfg.Dir)
}

// The other workloads continue after a failure, and Queue is still compared with Small.
func TestFailedWorkloadIsReportedAndSkipped(t *testing.T) {
	t.Setenv(corruptVar, nameOf(7))
	cfg := testConfig(t, Workload{Name: Medium, Files: 10, FileBytes: 100}, Workload{Name: Small, Files: 5, FileBytes: 100},
		Workload{Name: Queue, Files: 5, FileBytes: 100})
	cfg.Runs = 2
	report, err := Run(t.Context(), cfg)
	if !errors.Is(err, ErrContent) || !strings.Contains(err.Error(), "medium, run 1") || strings.Contains(err.Error(), "run 2") {
		t.Errorf("got %v", err)
	}
	if len(report.Rows) != 3 || !strings.Contains(report.Rows[0].Error, nameOf(7)) || len(report.Rows[0].Limit.Seconds) > 0 {
		t.Fatalf("rows %+v", report.Rows)
	}
	for _, row := range report.Rows[1:] {
		if row.Error != "" || len(row.Relay.Seconds) != 2 || len(row.Ratio) != 2 {
			t.Errorf("row %+v", row)
		}
	}
	mustBeCleanedUp(t, cfg.Dir)
}

func TestRunChecksFreeSpaceFirst(t *testing.T) {
	cfg := testConfig(t, Workload{Name: Large, Files: 1, FileBytes: 1 << 50})
	cfg.Progress = func(string) { t.Error("the benchmark started") }
	_, err := Run(t.Context(), cfg)
	if !errors.Is(err, ErrSpace) || !strings.Contains(err.Error(), "workload large needs") || !strings.Contains(err.Error(), "--dir") {
		t.Errorf("got %v", err)
	}
	mustBeCleanedUp(t, cfg.Dir)
}

func TestSpread(t *testing.T) {
	for _, c := range []struct {
		values Spread
		share  float64
		want   float64
	}{
		{nil, 0.5, 0}, {Spread{4}, 0.99, 4}, {Spread{3, 1, 2}, 0.5, 2}, {Spread{3, 1, 2}, 0, 1}, {Spread{3, 1, 2}, 1, 3},
		{Spread{4, 1}, 0.5, 2.5}, {Spread{9, 1, 2, 4}, 0.5, 3},
	} {
		if got := c.values.At(c.share); got != c.want {
			t.Errorf("%v of %v: got %v, want %v", c.share, c.values, got, c.want)
		}
	}
}
