package lines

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

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/bucket"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	maxLineBytes  = 16 << 20
	readBytes     = 64 << 10 // size of one read
	finalReadTime = time.Second
	finalTicks    = 40 // ticks in finalReadTime
	quietTicks    = 4  // the input has ended if none arrives during this many final ticks
)

// FillBuckets writes the lines of its input to time-sliced files. It reads until EOF, or for at
// most finalReadTime after a signal. cfg.OnError must be set.
func FillBuckets(ctx context.Context, cfg bucket.Config, in io.Reader) error {
	cfg.Encode = bucket.Lines
	m, err := bucket.Open(cfg)
	if err != nil {
		return err
	}
	// SIGHUP counts only as a first signal, because the kernel and the shell may both send it for one closed terminal.
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		var release func()
		ctx, release = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer release()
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
			await.Sleep(ctx, backoff.Next(retry.Poll))
		}
		if ctx.Err() != nil {
			f.stopped = true
			f.err = fmt.Errorf("line %d and later lines were not written: %w", f.lines, err)
			return
		}
	}
}
