//go:build linux

package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"syscall"
)

// report holds the fields of bucket-relay bench --json that the table needs.
type report struct {
	Machine struct {
		Disk string `json:"file_system"`
	} `json:"machine"`
	Rows []struct {
		Name  string `json:"name"`
		Files int    `json:"files"`
		Limit side   `json:"limit"`
		Relay struct {
			side
			First     spread `json:"first_s"`
			Uploader  usage  `json:"uploader"`
			Collector usage  `json:"collector"`
		} `json:"relay"`
	} `json:"rows"`
}

type (
	side struct {
		Seconds spread `json:"seconds"`
		Latency struct {
			P50 spread `json:"p50"`
			P99 spread `json:"p99"`
		} `json:"latency"`
	}
	usage struct {
		Memory spread `json:"peak_rss_bytes"`
	}
	spread struct {
		Median float64 `json:"median"`
	}
)

// bench runs bucket-relay bench, which makes its own files and compares every copy.
func (c *Comparison) bench(ctx context.Context, workloads string, scale float64, runs int) (r report, err error) {
	cmd := exec.CommandContext(ctx, c.Relay, "bench", "--json", "--dir", c.Dir,
		"--workload", workloads, "--scale", fmt.Sprint(scale), "--runs", fmt.Sprint(runs))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // bench must stop its nodes
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("bucket-relay bench: %w", err)
	}
	return r, errors.Join(err, json.Unmarshal(out, &r)) // a failed bench still reports its other workloads
}

// measureRelay measures the unencrypted relay and the best durable copy.
func (c *Comparison) measureRelay(ctx context.Context, l load, rows []*tool) error {
	relay, limit := rows[0], rows[1]
	r, err := c.bench(ctx, l.workload, l.scale, 1)
	if err != nil {
		relay.record(l, math.Inf(1), 0)
		limit.record(l, math.Inf(1), 0)
		return err
	}
	if len(r.Rows) != 1 || r.Rows[0].Files != l.files {
		return fmt.Errorf("bucket-relay bench measured %+v, not %d files", r.Rows, l.files)
	}
	relay.record(l, r.Rows[0].Relay.Seconds.Median, 0)
	limit.record(l, r.Rows[0].Limit.Seconds.Median, 0)
	return nil
}
