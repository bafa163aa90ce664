// Command compare measures bucket-relay beside NSQ, NATS and rsync: each carries the
// same files from a directory to another on one disk, in turns. It prints a table as
// Markdown. ../benchmarks builds what it needs and runs it.
//
// A turn begins with the files in the source directory, synced, and with the tool's
// servers ready. It ends when every file has its name in the target directory and none
// is left in the source. Then every copy is compared byte for byte.
//
// A message broker needs a program that reads the files and one that writes them. Both
// are in this process, see broker.go. That favours the brokers: their users run two.
//
// It is a module of its own, so that the product does not depend on what it is compared with.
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
	flag.IntVar(&s.runs, "runs", 3, "how often")
	flag.Float64Var(&s.scale, "scale", 1, "how many files, or bytes of the large one: 0.1 is a tenth")
	flag.Parse()
	if flag.NArg() > 0 || s.runs < 1 || s.runs > 100 || !(s.scale > 0 && s.scale <= 1) {
		fmt.Fprintln(os.Stderr, "compare: want 1 to 100 runs, a scale above 0 and up to 1, and no arguments")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := s.measure(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// setup says what to measure, where and with what.
type setup struct {
	bin, dir string
	runs     int
	scale    float64
}

func (s setup) measure(ctx context.Context) (err error) {
	begun := time.Now()
	versions, err := s.versions(ctx) // and whether all are there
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
	loads, ours, others := s.loads(), ours(), others()
	var failed error
	for run := range s.runs {
		for _, l := range loads {
			fmt.Fprintf(os.Stderr, "run %d of %d: %d x %d bytes\n", run+1, s.runs, l.files, l.bytes)
			turns := slices.Clone(others)
			sides := []func() error{
				func() error { return s.carryOurs(ctx, l, ours) },
				func() error { return s.carryOthers(ctx, l, turns) },
			}
			if run%2 == 1 { // what was done just before weighs on what follows
				slices.Reverse(sides)
				slices.Reverse(turns)
			}
			for _, side := range sides {
				failed = errors.Join(failed, side()) // the table says so, and the others go on
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
			}
		}
	}
	alone, err := s.bench(ctx, "latency,queue", s.scale/2, s.runs, false)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	printTable(os.Stdout, loads, append(ours, others...))
	printNotes(os.Stdout, alone, versions, time.Since(begun))
	return errors.Join(failed, err)
}
