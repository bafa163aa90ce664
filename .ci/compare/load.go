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

// turnLimit ends a turn that hangs. The slowest take a minute.
const turnLimit = 5 * time.Minute

// load is what is carried: files of one size.
type load struct {
	workload string  // of bucket-relay bench
	scale    float64 // of that workload
	files    int
	bytes    int64 // of each
}

func (s setup) loads() []load {
	some := func(n float64) int { return max(int(n*s.scale), 1) }
	return []load{
		{"small", s.scale, some(10_000), 1 << 10},
		{"medium", 0.3 * s.scale, some(3_000), 100 << 10},      // of 10,000
		{"large", s.scale, 1, int64(max(some(2<<30), 16<<20))}, // bench goes no lower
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

// turn is one load carried once by one tool, in a directory of its own.
type turn struct {
	load
	bin, dir       string
	source, target string // both within dir
}

// carryOthers has each tool but ours carry a load, and compares what arrived.
func (s setup) carryOthers(ctx context.Context, l load, tools []*tool) (failed error) {
	originals := filepath.Join(s.dir, "originals")
	if err := l.create(originals); err != nil {
		return err
	}
	for _, tool := range tools {
		if tool.largest > 0 && l.bytes > tool.largest {
			continue
		}
		took, err := s.turn(ctx, l, tool, originals)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "  %s: failed\n", tool.name)
			tool.took(l, math.Inf(1))
			failed = errors.Join(failed, fmt.Errorf("%s: %w", tool.name, err))
			continue
		}
		fmt.Fprintf(os.Stderr, "  %s: %.2f s\n", tool.name, took.Seconds())
		tool.took(l, took.Seconds())
	}
	return errors.Join(failed, os.RemoveAll(originals))
}

func (s setup) turn(ctx context.Context, l load, tool *tool, originals string) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, turnLimit, fmt.Errorf("not done within %v", turnLimit))
	defer cancel()
	t := turn{load: l, bin: s.bin, dir: filepath.Join(s.dir, "turn")}
	t.source, t.target = filepath.Join(t.dir, "source"), filepath.Join(t.dir, "target")
	defer func() { err = errors.Join(err, os.RemoveAll(t.dir)) }()
	if err := os.MkdirAll(t.target, 0o750); err != nil {
		return 0, err
	}
	// Copies, not links: to remove a file's last name costs more than to remove another.
	if err := run(ctx, "cp", "-r", originals, t.source); err != nil {
		return 0, err
	}
	if err := run(ctx, "sync"); err != nil {
		return 0, err
	}
	if took, err = tool.carry(ctx, t); err != nil {
		return 0, errors.Join(err, context.Cause(ctx))
	}
	if left, err := os.ReadDir(t.source); err != nil || len(left) > 0 {
		return 0, fmt.Errorf("%d files are left in the source: %w", len(left), err)
	}
	return took, run(ctx, "diff", "--recursive", "--brief", originals, t.target)
}

// run runs a program to its end. What it printed is in the error.
func run(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %.500s", name, err, out)
	}
	return nil
}
