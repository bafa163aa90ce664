package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"
)

// Errors returned by Run.
var (
	// ErrSpace is returned before any measurement if the disk has too little free space. The message says
	// how much is needed.
	ErrSpace = errors.New("not enough free space")
	// ErrContent is returned when a copy differs from its source, is missing, or is a duplicate. It
	// indicates a bug.
	ErrContent = errors.New("content differs")
	// ErrStalled is returned when a workload or a node's start times out, or a node exits unexpectedly.
	// The nodes' warnings are on standard error.
	ErrStalled = errors.New("the relay stalled")
)

// Config describes a benchmark.
type Config struct {
	// Dir is a directory on the disk to measure. Run creates a subdirectory bucket-relay-bench.* in it.
	// The default is the system's temporary directory.
	Dir string
	// Binary is the program whose command `start --config FILE` runs a node. ProcessedEach also runs its
	// command `each`.
	Binary string
	// Version is the version of Binary. It is only used in the report.
	Version string
	// Workloads are measured in this order in each run. See Pick.
	Workloads []Workload
	// Runs is the number of times that each workload is measured. Use at least three for a meaningful
	// median.
	Runs int
	// Key gives both nodes a network key, so that they use TLS.
	Key bool
	// Seed is the seed for the files' random content.
	Seed uint64
	// ImageBytes, if not 0, is the size of a file system image that is created in Dir and measured instead
	// of Dir's own file system. Image is its type, "ext4" or "xfs". An image requires Linux and root.
	ImageBytes int64
	Image      string
	// ProfileDir, if not empty, is a directory that gets a CPU profile of each node
	// of each run: <workload>-<run>-uploader.pprof, -collector.pprof. The names for Row.Default start with "default-".
	ProfileDir string
	// Progress is called with one line of text for each step and warning. It must not be nil.
	Progress func(string)
}

// Run performs the benchmark that the package comment describes, and removes its files before it
// returns. It takes minutes. If ctx ends, Run stops early and returns the context's cause.
//
// A workload that fails is skipped in later runs, and the others continue. Run then returns the joined
// errors and a report in which the failed rows have [Row.Error]. After any other error, the report is
// empty.
//
// Errors: errors.ErrUnsupported and ErrSpace occur before any measurement. Later errors wrap
// ErrContent, ErrStalled or *fs.PathError. Errors from removing files or unmounting are joined to the
// result.
func Run(ctx context.Context, cfg Config) (report Report, err error) {
	if runtime.GOOS == "windows" {
		return Report{}, fmt.Errorf("the benchmark runs only on Linux and macOS: %w", errors.ErrUnsupported)
	}
	base, err := os.MkdirTemp(cfg.Dir, "bucket-relay-bench.")
	if err != nil {
		return Report{}, fmt.Errorf("create the working directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(base)) }()
	dir, err := filepath.Abs(base) // the nodes resolve relative paths against their configuration files
	if err != nil {
		return Report{}, err
	}
	if cfg.ImageBytes != 0 {
		image := filepath.Join(dir, "image")
		dir = filepath.Join(dir, "mounted")
		if err := mountImage(ctx, cfg.Image, image, dir, cfg.ImageBytes); err != nil {
			return Report{}, fmt.Errorf("%s image: %w", cfg.Image, err)
		}
		defer func() { err = errors.Join(err, unmount(dir)) }()
	}
	if err := checkSpace(dir, cfg.Workloads); err != nil {
		return Report{}, err
	}
	return measureAll(ctx, cfg, dir)
}

// measureAll performs all runs. Each run measures every workload that has not failed.
func measureAll(ctx context.Context, cfg Config, dir string) (Report, error) {
	started := time.Now()
	report := Report{
		Version: cfg.Version,
		Started: started.UTC(),
		Runs:    cfg.Runs,
		Key:     cfg.Key,
		Machine: thisMachine(dir),
		Sources: sourcesText,
	}
	report.Warnings = report.Machine.warnings()
	for _, warning := range report.Warnings {
		cfg.Progress("warning: " + warning)
	}
	for _, w := range cfg.Workloads {
		report.Rows = append(report.Rows, newRow(w))
	}
	var failed []error
	for run := range cfg.Runs {
		for i, w := range cfg.Workloads {
			row := &report.Rows[i]
			// Creating and removing a backlog's files takes minutes and can slow the disk for a while afterwards,
			// so the backlog is measured only in the last run.
			isPostponed := w.isBacklog() && run < cfg.Runs-1
			if row.Error != "" || isPostponed {
				continue
			}
			m := measurement{cfg: cfg, dir: dir, run: run, w: w, row: row, files: content{seed: cfg.Seed, files: w.Files, size: w.FileBytes}}
			err := m.measure(ctx)
			if ctx.Err() != nil {
				return Report{}, context.Cause(ctx)
			}
			if err != nil {
				err = fmt.Errorf("%s, run %d: %w", w.Name, run+1, err)
				failed = append(failed, err)
				*row = Row{Workload: w, Against: row.Against, Error: err.Error()}
				continue
			}
			row.compare(report.Rows)
		}
	}
	report.TookSeconds = time.Since(started).Seconds()
	return report, errors.Join(failed...)
}

// measurement is one run of one workload.
type measurement struct {
	cfg   Config
	dir   string // on the disk that is measured
	run   int    // from 0
	w     Workload
	files content
	row   *Row // receives the results

	isDefault bool // measures Row.Default instead of Row.Relay
}

// results returns the part of the row that receives the relay's results.
func (m measurement) results() *Relay {
	if m.isDefault {
		return &m.row.Default
	}
	return &m.row.Relay
}

// measure measures the baseline and the relay, each in its own directory. Every second run starts with
// the relay. The floor comes last.
func (m measurement) measure(ctx context.Context) error {
	sides := []func(ctx context.Context, dir string) error{m.limit, m.relay}
	if m.w.againstSmall() {
		sides = sides[1:]
	}
	if m.w.againstDefault() {
		baseline := m
		baseline.isDefault = true
		sides[0] = baseline.relay
	}
	if m.run%2 == 1 {
		slices.Reverse(sides)
	}
	if m.w.Name == Small || m.w.Name == Medium {
		sides = append(sides, m.floor)
	}
	for _, side := range sides {
		dir, err := os.MkdirTemp(m.dir, string(m.w.Name)+".")
		if err != nil {
			return err
		}
		if err := errors.Join(side(ctx, dir), os.RemoveAll(dir)); err != nil {
			return err
		}
	}
	return nil
}

// step reports the start of a step.
func (m measurement) step(what string) {
	m.cfg.Progress(fmt.Sprintf("%s, run %d of %d: %s", m.w.Name, m.run+1, m.cfg.Runs, what))
}
