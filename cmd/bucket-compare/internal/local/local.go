// Command compare measures bucket-relay against NSQ, NATS and rsync, and prints a Markdown
// table. The tools take turns moving the same files between two directories on one file
// system. ../benchmarks builds the programs and runs this command.
//
// A trial starts when the source files are synced and the tool's servers are ready. It ends
// when every file has its final name in the target directory and the source directory is
// empty. Every copy is then compared byte for byte.
//
// A message broker needs a publisher and a consumer. Both run in this process and are the
// same code for NSQ and NATS; see broker.go.
//
// This is a separate module, so that the product does not depend on the other tools.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

func main() {
	var s setup
	flag.StringVar(&s.bin, "bin", "bin", "the directory of bucket-relay, nsqd and nats-server")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "a directory on the disk to measure")
	flag.IntVar(&s.runs, "runs", 3, "number of runs")
	flag.Float64Var(&s.scale, "scale", 1, "factor for the number of files and the size of the large file")
	flag.IntVar(&s.largeMiB, "large", 0, "size of the large file in MiB, at least 16 (default: 2048 times the scale)")
	flag.Parse()
	if flag.NArg() > 0 || s.runs < 1 || s.runs > 100 || !(s.scale > 0 && s.scale <= 1) || s.largeMiB != 0 && s.largeMiB < benchLargeMin>>20 {
		fmt.Fprintln(os.Stderr, "compare: want 1 to 100 runs, a scale above 0 and up to 1, a large file of at least 16 MiB, and no arguments")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := s.measure(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// setup holds the command line flags.
type setup struct {
	bin, dir string
	runs     int
	scale    float64
	largeMiB int // 0 means that scale decides
}

func (s setup) measure(ctx context.Context) (err error) {
	begun := time.Now()
	versions, err := s.versions(ctx) // also fails early if a tool is missing
	if err != nil {
		return err
	}
	if s.dir, err = filepath.Abs(s.dir); err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp(s.dir, "bucket-relay-compare."); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(s.dir)) }()
	loads, quickStart, relayRows, otherRows := s.loads(), []*tool{quickStartTool()}, relayTools(), otherTools()
	var failed error
	for run := range s.runs {
		for _, l := range loads {
			fmt.Fprintf(os.Stderr, "run %d of %d: %d x %d bytes\n", run+1, s.runs, l.files, l.bytes)
			ordered := slices.Concat(quickStart, otherRows)
			sides := []func() error{
				func() error { return s.measureRelay(ctx, l, relayRows) },
				func() error { return s.measureTrials(ctx, l, ordered) },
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
	relayOnly, err := s.bench(ctx, "latency,queue", s.scale/2, s.runs)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	printTable(os.Stdout, loads, slices.Concat(quickStart, relayRows, otherRows))
	printBatches(os.Stdout, loads, otherRows)
	printNotes(os.Stdout, relayOnly, versions, time.Since(begun))
	return errors.Join(failed, err)
}
