package bench

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// pollInterval is short compared with the fastest workload and long compared with one poll.
const pollInterval = 2 * time.Millisecond

// timeout returns a time limit that is generous enough for the slowest disk.
func (w Workload) timeout() time.Duration {
	const eachFile, bytesASecond = 5 * time.Millisecond, 2 << 20
	return time.Minute + time.Duration(w.Files)*(w.Every+eachFile+time.Duration(w.FileBytes)*time.Second/bytesASecond)
}

// send feeds the files to the relay and records the time until they are in the inbox. The clock
// starts at the time begin.
func (m measurement) send(ctx context.Context, r *relay, begin time.Time) error {
	limit := m.w.timeout()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w: not all files arrived within %v", ErrStalled, limit))
	defer cancel()
	p, err := m.openCopier(r.source, r.outbox)
	if err != nil {
		return err
	}
	defer p.close()
	took := m.results()
	took.DropSeconds = append(took.DropSeconds, 0)
	produce := func(i int) error {
		before := time.Now()
		err := p.produce(i)
		took.DropSeconds[len(took.DropSeconds)-1] += time.Since(before).Seconds()
		return err
	}
	if m.w.Name == Latency {
		delays, err := m.measureLatencies(ctx, r.inbox, produce)
		if err == nil {
			took.addDelays(delays)
			took.FirstSeconds = append(took.FirstSeconds, delays[0])
		}
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	if !m.w.prefilled() {
		g.Go(func() error {
			for i := range m.w.Files {
				if err := produce(i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	await := m.awaitAll
	if m.w.hasConsumer() {
		await = m.consumeAll
	}
	g.Go(func() error { return await(ctx, r, begin) })
	return g.Wait()
}

// awaitAll waits until all files have reached the inbox.
func (m measurement) awaitAll(ctx context.Context, r *relay, begin time.Time) error {
	if err := m.awaitFirst(ctx, r, begin); err != nil {
		return err
	}
	complete := r.isEmpty
	if m.w.Name == Retained { // the queue does not become empty
		complete = m.hasAll(r.inbox)
	}
	err := m.awaitLast(ctx, r.inbox, complete)
	took := m.results()
	took.Seconds = append(took.Seconds, time.Since(begin).Seconds())
	return err
}

// awaitLast waits until dir has the last file and complete reports true. Reading a directory competes with
// the nodes for the CPU and the directory's lock, so it first waits for the last file with a cheap Lstat.
func (m measurement) awaitLast(ctx context.Context, dir string, complete func() (bool, error)) error {
	slowInterval := pollInterval * time.Duration(min(1+m.w.Files/2000, 5)) // about 1% of the workload's time
	err := pollUntil(ctx, slowInterval, func() (bool, error) {
		_, err := os.Lstat(filepath.Join(dir, nameOf(m.w.Files-1)))
		return err == nil, nil
	})
	if err != nil {
		return err
	}
	return pollUntil(ctx, pollInterval, complete)
}

// awaitFirst waits until the inbox has a file.
func (m measurement) awaitFirst(ctx context.Context, r *relay, begin time.Time) error {
	err := pollUntil(ctx, pollInterval, func() (bool, error) {
		arrived, err := list(r.inbox, 2) // one of them may be .relay
		return len(arrived) > 0, err
	})
	took := m.results()
	took.FirstSeconds = append(took.FirstSeconds, time.Since(begin).Seconds())
	return err
}

// hasAll returns a check that reports whether dir has as many files as the workload.
func (m measurement) hasAll(dir string) func() (bool, error) {
	return func() (bool, error) {
		names, err := list(dir, -1)
		return len(names) >= m.w.Files, err
	}
}

// pollUntil calls check at the given interval until check reports true or fails.
func pollUntil(ctx context.Context, every time.Duration, check func() (bool, error)) error {
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		if !await.Sleep(ctx, every) {
			return context.Cause(ctx)
		}
	}
}

// isEmpty reports whether no file is still on its way to the inbox. It checks the directories in the
// order in which files pass through them, so that it cannot miss a moving file. It also checks the
// queue first, as a shortcut: the queue is rarely empty before the end, and reading a directory that
// once held a hundred thousand files is slow.
func (r *relay) isEmpty() (bool, error) {
	for _, dir := range []string{r.queue, r.source, r.outbox, r.queue} {
		names, err := list(dir, 2) // one of them may be .relay
		if len(names) > 0 || err != nil {
			return false, err
		}
	}
	return true, nil
}

// consumeAll starts the consumer at the first arrival. It records the time until the consumer has all files,
// and the time until the uploader has released them.
func (m measurement) consumeAll(ctx context.Context, r *relay, begin time.Time) error {
	if err := m.awaitFirst(ctx, r, begin); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	consume := m.moveAll
	if m.w.Name == ProcessedEach {
		g.Go(func() error { return m.runEach(ctx, r) })
		consume = func(ctx context.Context, r *relay) error { return m.awaitLast(ctx, r.consumed, m.hasAll(r.consumed)) }
	}
	g.Go(func() error {
		if err := consume(ctx, r); err != nil {
			return err
		}
		took := m.results()
		took.Seconds = append(took.Seconds, time.Since(begin).Seconds())
		err := pollUntil(ctx, pollInterval, r.isEmpty)
		took.ReleasedSeconds = append(took.ReleasedSeconds, time.Since(begin).Seconds())
		stop()
		return err
	})
	return g.Wait()
}

// moveAll is the fast consumer. It renames the files instead of deleting them, so that they can be verified.
func (m measurement) moveAll(ctx context.Context, r *relay) error {
	c, err := m.openCopier(r.inbox, r.consumed)
	if err != nil {
		return err
	}
	defer c.close()
	moved := 0
	return pollUntil(ctx, pollInterval, func() (bool, error) {
		names, err := list(r.inbox, -1)
		for _, name := range names {
			if err := c.src.Rename(name, c.dst, name); err != nil {
				return false, err
			}
		}
		moved += len(names)
		return moved >= m.w.Files, err
	})
}

// runEach runs `each` until ctx ends. Its command links each file, so that the file can be verified.
func (m measurement) runEach(ctx context.Context, r *relay) error {
	cmd := m.command(ctx, "each", r.inbox, "--", "ln", "{}", r.consumed)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start each: %w", err)
	}
	_ = cmd.Wait() // ProcessState has the result
	if ctx.Err() == nil {
		return fmt.Errorf("%w: each exited: %s", ErrStalled, cmd.ProcessState)
	}
	return nil
}

// measureLatencies delivers the files one at a time, with pauses, and returns the time until a
// consumer saw each file in the directory target. The limit and the relay use the same consumer, so
// both include the time to wake it.
func (m measurement) measureLatencies(ctx context.Context, target string, deliver func(i int) error) (Spread, error) {
	dir, err := disk.Open(target)
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()
	events := intake.New(intake.Config{Watch: true}.Defaults(), dir, slog.New(slog.DiscardHandler))
	events.Watch()
	defer func() { _ = events.Close() }()
	delays := make(Spread, m.w.Files)
	for i := range delays {
		var begin, seen time.Time
		g, both := errgroup.WithContext(ctx)
		g.Go(func() (err error) {
			seen, err = awaitFile(both, dir, nameOf(i), events.Wake())
			return err
		})
		g.Go(func() error {
			begin = time.Now()
			return deliver(i)
		})
		if err := g.Wait(); err != nil {
			return nil, err
		}
		delays[i] = seen.Sub(begin).Seconds()
		if !await.Sleep(ctx, m.w.Every) {
			return nil, context.Cause(ctx)
		}
	}
	return delays, nil
}

// awaitFile waits for a name to appear in a directory and returns the time. On Linux it relies on
// events, because fast polling takes CPU time from the nodes, and timers can be a millisecond late.
func awaitFile(ctx context.Context, dir disk.Dir, name string, event <-chan struct{}) (time.Time, error) {
	every := 50 * time.Microsecond
	if runtime.GOOS == "linux" {
		every = pollInterval // fallback if no event arrives
	}
	for {
		if !await.SleepOrWake(ctx, every, event) {
			return time.Time{}, context.Cause(ctx)
		}
		if _, err := dir.Stat(name); err == nil {
			return time.Now(), nil
		}
	}
}
