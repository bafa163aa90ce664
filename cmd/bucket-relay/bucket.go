package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/spool/bucket"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

func newBucket() *cobra.Command {
	var cfg bucket.Config
	cmd := &cobra.Command{
		Use:   "bucket --spool DIR",
		Short: "Collect lines into files, one file per time interval",
		Long: `Read lines from standard input and write the lines of each time interval to one
file in a directory, usually an outbox. No running node is required.

Files are named <prefix><day>.<slot><suffix>. The day counts from 1970-01-01
UTC. The slot is the time since midnight divided by --unit, rounded up. With a
unit of 5s, a line read at 00:01:00 on 2026-11-26 goes to 20783.12.bucket. An
interval without lines creates no file. Existing files are never overwritten: if
the name is in use, as after a restart, ~2 is inserted before the suffix.

Each file appears complete and durable at the end of its interval, and each line
ends with a newline. Until then, the lines are in memory, and kill -9 loses
them. With --journal, they are also kept in the subdirectory .bucket/ and are
recovered by the next run with the same --prefix. A power failure loses them
even with --journal.

At the end of the input, the last file is written immediately. After SIGTERM or
SIGINT, the command first reads for up to one more second. If input is still
arriving then, the rest is not written, and the exit code is 1. A second signal
terminates the command immediately.

If a file cannot be written, the command prints the error and retries. It
buffers up to 64 MiB and then stops reading, which blocks the writing program
instead of dropping lines. Only lines longer than 16 MiB are skipped, and their
numbers are printed. The exit code is 1 if a line was skipped or could not be
written.`,
		Example: `  tail -F app.log | bucket-relay bucket --spool /srv/outbox --prefix app- --journal
  sensor | bucket-relay bucket --unit 1m --spool /srv/outbox --suffix .jsonl
  journalctl -f -o json | bucket-relay bucket --spool /srv/outbox --journal`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringVar(&cfg.Dir, "spool", "", "existing directory to write the files to (required)")
	durationVar(cmd, &cfg.Unit, "unit", bucket.DefaultUnit, "length of an interval, from 1ms to 24h")
	cmd.Flags().StringVar(&cfg.Prefix, "prefix", "", "file name prefix; must differ for each process that writes to the directory")
	cmd.Flags().StringVar(&cfg.Suffix, "suffix", bucket.DefaultSuffix, "file name suffix")
	cmd.Flags().BoolVar(&cfg.Journal, "journal", false, "keep buffered lines on disk, so that they survive kill -9")
	completeFlag(cmd, "spool", directories)
	noCompletion(cmd, "unit", "prefix", "suffix")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkBucket(cfg); err != nil {
			return badUsage(err)
		}
		cfg.OnError = errorPrinter(cmd.ErrOrStderr(), "bucket")
		return fillBuckets(cmd.Context(), cfg, cmd.InOrStdin())
	}
	return cmd
}

// checkBucket validates the configuration. Unlike package bucket, it rejects zero and empty values
// instead of using defaults.
func checkBucket(cfg bucket.Config) error {
	switch {
	case cfg.Dir == "":
		return errors.New("--spool DIR is required")
	case cfg.Unit == 0:
		return errors.New("--unit 0s: want 1ms to 24h")
	case cfg.Suffix == "":
		return errors.New("--suffix is empty: want a suffix such as " + bucket.DefaultSuffix)
	}
	return cfg.Validate()
}

const (
	maxLineBytes  = 16 << 20
	readBytes     = 64 << 10 // size of one read
	finalReadTime = time.Second
	finalTicks    = 40 // ticks in finalReadTime
	quietTicks    = 4  // the input has ended if none arrives during this many final ticks
)

// fillBuckets writes the lines of its input to time-sliced files. It reads until EOF, or for at
// most finalReadTime after a signal. cfg.OnError must be set.
func fillBuckets(ctx context.Context, cfg bucket.Config, in io.Reader) error {
	cfg.Encode = bucket.Lines
	m, err := bucket.Open(cfg)
	if err != nil {
		return err
	}
	signaled, restore := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer restore()
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(signaled, func() {
		restore() // a second signal now terminates the process
		time.AfterFunc(finalReadTime, func() { cancel(errors.New("the buffer was still full at shutdown")) })
	})()
	f := &lineSplitter{maker: m, printError: cfg.OnError}
	ended := make(chan error, 1)
	go func() { ended <- f.readLoop(ctx, in) }() // a pipe read cannot be interrupted; it ends with the process
	select {
	case err = <-ended:
	case <-signaled.Done():
		ticker := time.NewTicker(finalReadTime / finalTicks)
		defer ticker.Stop()
		err = f.awaitEOF(ended, ticker.C)
	}
	return errors.Join(err, f.finish(ctx), m.Close())
}

// repeatInterval is how long a repeated error is suppressed.
const repeatInterval = 10 * time.Second

// errorPrinter returns a function that prints a running command's errors. It suppresses an error with
// the same cause as the previous one for repeatInterval, because errors may repeat many times a second.
func errorPrinter(w io.Writer, command string) func(error) {
	var mu sync.Mutex
	var last string
	var at time.Time
	return func(err error) {
		cause := err.Error()
		if errno, ok := errors.AsType[syscall.Errno](err); ok {
			cause = errno.Error()
		}
		mu.Lock()
		defer mu.Unlock()
		if cause == last && time.Since(at) < repeatInterval {
			return
		}
		last, at = cause, time.Now()
		fmt.Fprintf(w, "bucket-relay %s: %v\n", command, err)
	}
}

// lineSplitter splits its input into lines and writes them to a bucket.Maker.
type lineSplitter struct {
	maker      *bucket.Maker
	printError func(error)

	mu      sync.Mutex // guards the fields below; held while lines are written
	line    []byte     // the incomplete current line
	tooLong int64      // length of the current line if it is too long, else 0
	lines   int        // completed lines, including skipped ones
	skipped int        // lines skipped because they were too long
	chunks  int        // chunks of input that were processed
	stopped bool       // no more input is accepted
	err     error      // why input was stopped before EOF
}

// readLoop writes every line of the input until EOF or until no more input is accepted.
func (f *lineSplitter) readLoop(ctx context.Context, in io.Reader) error {
	buf := make([]byte, readBytes)
	for {
		n, err := in.Read(buf)
		if !f.consume(ctx, buf[:n]) || errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read standard input: %w", err)
		}
	}
}

// awaitEOF gives readLoop finalReadTime to reach EOF after a signal. It counts ticks instead of
// elapsed time. If the whole process stalls, readLoop cannot read either, and the stall then uses
// up only one tick instead of the whole time.
func (f *lineSplitter) awaitEOF(ended <-chan error, ticks <-chan time.Time) error {
	var chunksBefore int
	for i := range finalTicks {
		if i == finalTicks-quietTicks {
			f.mu.Lock()
			chunksBefore = f.chunks
			f.mu.Unlock()
		}
		select {
		case err := <-ended:
			return err
		case <-ticks:
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopped || f.chunks == chunksBefore {
		return nil
	}
	f.stopped = true
	return fmt.Errorf("input continued after the signal: the lines after line %d were not written", f.lines)
}

// consume writes the complete lines of a chunk and buffers the remainder. It reports whether more input
// is accepted.
func (f *lineSplitter) consume(ctx context.Context, chunk []byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.chunks++
	for !f.stopped {
		head, tail, ended := bytes.Cut(chunk, []byte("\n"))
		if f.tooLong == 0 && len(f.line)+len(head) <= maxLineBytes {
			f.line = append(f.line, head...)
		} else {
			f.tooLong += int64(len(f.line) + len(head))
			f.line = nil // release the memory
		}
		if !ended {
			return true
		}
		f.endLineLocked(ctx)
		chunk = tail
	}
	return false
}

// finish writes a final line that lacks a newline, and stops accepting input.
func (f *lineSplitter) finish(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.stopped && (len(f.line) > 0 || f.tooLong > 0) {
		f.endLineLocked(ctx)
	}
	f.stopped = true
	if f.skipped > 0 {
		return errors.Join(f.err, fmt.Errorf("skipped %s longer than %s", console.Count(f.skipped, "line", "lines"), console.Bytes(maxLineBytes)))
	}
	return f.err
}

// endLineLocked writes the current line, retrying until it succeeds or ctx ends. It skips a line
// that is too long.
func (f *lineSplitter) endLineLocked(ctx context.Context) {
	f.lines++
	if f.tooLong > 0 {
		f.printError(fmt.Errorf("line %d skipped: its length of %s exceeds %s", f.lines, console.Bytes(f.tooLong), console.Bytes(maxLineBytes)))
		f.skipped++
		f.tooLong = 0
		return
	}
	var backoff retry.Backoff
	for {
		err := f.maker.PutWait(ctx, f.line)
		if err == nil {
			f.line = f.line[:0]
			return
		}
		if ctx.Err() == nil {
			f.printError(fmt.Errorf("line %d: %w; retrying", f.lines, err))
			select {
			case <-time.After(backoff.Next(retry.Poll)):
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			f.stopped, f.err = true, fmt.Errorf("line %d and later lines were not written: %w", f.lines, err)
			return
		}
	}
}
