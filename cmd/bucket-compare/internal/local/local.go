//go:build linux

package local

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// Help describes the subcommand.
const Help = `Moves the same files between two directories on one disk, with bucket-relay,
NSQ, NATS and rsync, and measures the throughput. The workloads are 10,000 files
of 1 KiB, 3,000 files of 100 KiB, and one file of 2 GiB. All servers listen on
the loopback interface.

Needs rsync, OpenSSH, OpenSSL, and 12 GiB of free space at full scale.
"bucket-compare --help" shows how to build nsqd and nats-server.

A quick check:
  bin/bucket-compare local --scale 0.01 --runs 1
`

// Comparison holds the flags of the subcommand.
type Comparison struct {
	harness.Options
	bin      string
	largeMiB int // 0 means that the scale decides
}

// Parse defines the subcommand's flags, and sets c from args.
func (c *Comparison) Parse(flags *flag.FlagSet, args []string) error {
	c.Runs = 3
	flags.StringVar(&c.bin, "bin", "bin", "`directory` of nsqd and nats-server")
	flags.IntVar(&c.largeMiB, "large", 0, "size of the large file in `MiB`, at least 16 (default 2048 times the scale)")
	err := c.Options.Parse(flags, args)
	if c.largeMiB != 0 && c.largeMiB < benchLargeMin>>20 {
		err = errors.Join(err, fmt.Errorf("--large must be at least %d", benchLargeMin>>20))
	}
	return err
}

// Run prints the table even if trials failed, and then returns their errors.
func (c *Comparison) Run(ctx context.Context, stdout io.Writer) error {
	if err := harness.MakeAbsolute(&c.Relay, &c.Dir, &c.bin); err != nil {
		return err
	}
	begun := time.Now()
	programs := []harness.Program{
		{Title: "bucket-relay", Path: c.Relay},
		{Title: "NATS", Path: filepath.Join(c.bin, "nats-server")},
		{Title: "NSQ", Path: filepath.Join(c.bin, "nsqd")},
	}
	versions, err := harness.Versions(ctx, harness.Loopback, append(programs, harness.Rsync...))
	if err != nil {
		return fmt.Errorf("%w; --help lists the required programs", err)
	}
	if _, err := os.Stat(c.Dir); err != nil {
		return err
	}
	loads := c.loads()
	quickStart := []*tool{quickStartTool()}
	relayRows := relayTools()
	otherRows := otherTools()
	var failed error
	for run := range c.Runs {
		for _, l := range loads {
			fmt.Fprintf(os.Stderr, "run %d of %d: %d x %d bytes\n", run+1, c.Runs, l.files, l.bytes)
			ordered := slices.Concat(quickStart, otherRows)
			sides := []func() error{
				func() error { return c.measureRelay(ctx, l, relayRows) },
				func() error { return c.measureTrials(ctx, l, ordered) },
			}
			if run%2 == 1 { // a trial affects the next one, so alternate the order
				slices.Reverse(sides)
				slices.Reverse(ordered)
			}
			for _, side := range sides {
				failed = errors.Join(failed, side()) // the table shows the failure, and the other tools continue
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
			}
		}
	}
	relayOnly, err := c.bench(ctx, "latency,queue", c.Scale/2, c.Runs)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	printTable(stdout, loads, slices.Concat(quickStart, relayRows, otherRows))
	printBatches(stdout, loads, otherRows)
	printNotes(stdout, relayOnly)
	if c.Runs > 1 {
		fmt.Fprintln(stdout, "- The slowest and the fastest run are in brackets.")
	}
	fmt.Fprintf(stdout, "- %s, %s.\n\n", harness.DescribeSetup(c.Runs, begun, versions), relayOnly.Machine.Disk)
	return errors.Join(failed, err)
}
