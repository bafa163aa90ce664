//go:build linux

package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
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

func (c *Comparison) loads() []load {
	large := int64(c.largeMiB) << 20
	if large == 0 {
		large = max(int64(math.Round(benchLarge*c.Scale)), benchLargeMin)
	}
	scaled := func(n float64) int { return max(int(math.Round(n*c.Scale)), 1) }
	return []load{
		{workload: "small", scale: c.Scale, files: scaled(10_000), bytes: 1 << 10},
		{workload: "medium", scale: 0.3 * c.Scale, files: scaled(3_000), bytes: 100 << 10}, // bench has 10,000
		{workload: "large", scale: float64(large) / benchLarge, files: 1, bytes: large},
	}
}

// create makes the files in dir. Their content does not compress.
func (l load) create(dir string) error {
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
	*harness.Workspace
	relay, bin     string // the values of the flags
	source, target string // both within the workspace
}

// measureTrials runs one trial for each tool.
func (c *Comparison) measureTrials(ctx context.Context, l load, tools []*tool) (failed error) {
	originals, err := os.MkdirTemp(c.Dir, "bucket-compare.")
	if err != nil {
		return err
	}
	defer func() { failed = errors.Join(failed, os.RemoveAll(originals)) }()
	if err := l.create(originals); err != nil {
		return err
	}
	for _, tool := range tools {
		if tool.largest > 0 && l.bytes > tool.largest {
			continue
		}
		r, err := c.trial(ctx, l, tool, originals)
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
	return failed
}

func (c *Comparison) trial(ctx context.Context, l load, tool *tool, originals string) (r result, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	w, err := harness.OpenWorkspace(ctx, c.Dir, trialTimeout)
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(w.Explain(err), w.Close()) }()
	t := trial{load: l, Workspace: w, relay: c.Relay, bin: c.bin, source: w.Path("source"), target: w.Path("target")}
	if err := os.MkdirAll(t.target, 0o750); err != nil {
		return result{}, err
	}
	// Copy instead of linking, because removing a file's last link costs more than removing another.
	if err := t.run("cp", "-r", originals, t.source); err != nil {
		return result{}, err
	}
	if err := t.run("sync"); err != nil {
		return result{}, err
	}
	if r, err = tool.transfer(w.Context, t); err != nil {
		return result{}, err
	}
	left, err := os.ReadDir(t.source)
	if err != nil {
		return result{}, err
	}
	if len(left) > 0 {
		return result{}, fmt.Errorf("%d files are left in the source", len(left))
	}
	return r, t.run("diff", "--recursive", "--brief", "--exclude=.relay", originals, t.target)
}

// run runs a program and waits for it.
func (t trial) run(program string, args ...string) error {
	return t.RunLogged(filepath.Base(program), t.Command(harness.Loopback, program, args...))
}

// startServer starts a program that runs until the trial ends, and waits until it listens on address.
func (t trial) startServer(address, program string, args ...string) error {
	t.Serve(filepath.Base(program), t.Command(harness.Loopback, program, args...))
	return t.AwaitListener(harness.Loopback, address)
}

// freeAddress returns an unused loopback address.
func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}
