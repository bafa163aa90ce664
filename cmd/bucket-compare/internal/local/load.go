package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// trialTimeout ends a trial that hangs. The slowest take a minute.
const trialTimeout = 5 * time.Minute

// benchLarge and benchLargeMin are the full and the smallest size of the large file of bucket-relay bench.
const benchLarge, benchLargeMin = 2 << 30, 16 << 20

// load is a set of files of one size.
type load struct {
	workload string  // of bucket-relay bench
	scale    float64 // of that workload
	files    int
	bytes    int64 // per file
}

func (s setup) loads() []load {
	large := int64(s.largeMiB) << 20
	if large == 0 {
		large = max(int64(math.Round(benchLarge*s.scale)), benchLargeMin)
	}
	scaled := func(n float64) int { return max(int(math.Round(n*s.scale)), 1) }
	return []load{
		{"small", s.scale, scaled(10_000), 1 << 10},
		{"medium", 0.3 * s.scale, scaled(3_000), 100 << 10}, // bench has 10,000
		{"large", float64(large) / benchLarge, 1, large},
	}
}

// create makes the files in a new directory. Their content does not compress.
func (l load) create(dir string) error {
	if err := os.Mkdir(dir, 0o750); err != nil {
		return err
	}
	content := rand.NewChaCha8([32]byte{1})
	for i := range l.files {
		f, err := os.Create(filepath.Join(dir, fmt.Sprintf("file-%07d.dat", i)))
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, content, l.bytes)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// trial is one transfer of one load by one tool, in its own directory.
type trial struct {
	load
	bin, dir       string
	source, target string // both within dir
}

// measureTrials runs one trial for each tool.
func (s setup) measureTrials(ctx context.Context, l load, tools []*tool) (failed error) {
	originals := filepath.Join(s.dir, "originals")
	if err := l.create(originals); err != nil {
		return err
	}
	for _, tool := range tools {
		if tool.largest > 0 && l.bytes > tool.largest {
			continue
		}
		r, err := s.trial(ctx, l, tool, originals)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "  %s: failed\n", tool.name)
			tool.record(l, math.Inf(1), 0)
			failed = errors.Join(failed, fmt.Errorf("%s: %w", tool.name, err))
			continue
		}
		fmt.Fprintf(os.Stderr, "  %s: %.2f s\n", tool.name, r.took.Seconds())
		tool.record(l, r.took.Seconds(), r.syncs)
	}
	return errors.Join(failed, os.RemoveAll(originals))
}

func (s setup) trial(ctx context.Context, l load, tool *tool, originals string) (r result, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	t := trial{load: l, bin: s.bin, dir: filepath.Join(s.dir, "turn")}
	t.source, t.target = filepath.Join(t.dir, "source"), filepath.Join(t.dir, "target")
	defer func() { err = errors.Join(err, os.RemoveAll(t.dir)) }()
	if err := os.MkdirAll(t.target, 0o750); err != nil {
		return result{}, err
	}
	// Copy instead of linking, because removing a file's last link costs more than removing another.
	if err := run(ctx, "cp", "-r", originals, t.source); err != nil {
		return result{}, err
	}
	if err := run(ctx, "sync"); err != nil {
		return result{}, err
	}
	if r, err = tool.transfer(ctx, t); err != nil {
		return result{}, errors.Join(err, context.Cause(ctx))
	}
	left, err := os.ReadDir(t.source)
	if err != nil {
		return result{}, err
	}
	if len(left) > 0 {
		return result{}, fmt.Errorf("%d files are left in the source", len(left))
	}
	return r, run(ctx, "diff", "--recursive", "--brief", originals, t.target)
}

// run runs a program and waits for it. An error includes its output.
func run(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %.500s", name, err, out)
	}
	return nil
}
