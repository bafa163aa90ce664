package bench

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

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
