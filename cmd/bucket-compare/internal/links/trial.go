//go:build linux

package links

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// trial is one run of one workload with one tool.
type trial struct {
	workload *workload
	tool     *tool
	run      int // from 0; also the seed of the packet loss

	result result
	err    error
}

// result is the measurement of a trial. The workload defines the units.
type result struct {
	took    time.Duration
	bytes   float64
	release time.Duration // from the last arrival until the site has released a backlog; 0 if it retains nothing
	detail  string        // further figures of one run
}

func (t *trial) String() string {
	return fmt.Sprintf("%s, %s, %s, run %d", t.workload.profile.Name, t.workload.title, t.tool.name, t.run+1)
}

func planTrials(c *Comparison, workloads []*workload, tools []*tool) (trials []*trial) {
	for run := range c.Runs {
		for _, w := range workloads {
			for _, tool := range tools {
				trials = append(trials, &trial{workload: w, tool: tool, run: run})
			}
		}
	}
	return trials
}

// runTrials fills in the result or error of each trial. The steady trials run throughout. The
// backlogs that mostly wait for the link run next to each other, and then the others one at a time.
func runTrials(ctx context.Context, c *Comparison, trials []*trial) {
	runClass := func(selected class, atOnce int) {
		var group errgroup.Group
		group.SetLimit(atOnce)
		for _, t := range trials {
			if t.workload.class == selected && ctx.Err() == nil {
				group.Go(func() error {
					t.result, t.err = t.measure(ctx, c)
					fmt.Fprintf(os.Stderr, "%s: %s\n", t, formatCell(t.workload, []*trial{t}))
					return nil
				})
			}
		}
		_ = group.Wait() // each trial keeps its own error
	}
	var background sync.WaitGroup
	background.Go(func() { runClass(steady, len(trials)/c.Runs) })
	runClass(linkBound, c.jobs)
	runClass(machineBound, 1)
	background.Wait()
}

func (t *trial) measure(ctx context.Context, c *Comparison) (r result, err error) {
	profile := t.workload.profile
	profile.Seed = uint64(t.run)
	b, err := openTestbed(ctx, c, profile)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(b.Explain(err), b.Close()) }()
	b.replaces = t.workload.replaces
	b.copies = t.workload.copies
	if err := t.tool.start(b); err != nil {
		return r, fmt.Errorf("start: %w", err)
	}
	// One reading shows that the tool is ready. The workloads number their readings from 1.
	if _, err := b.deliver(wan.Readings(0, 1)); err != nil {
		return r, fmt.Errorf("first file: %w", err)
	}
	if _, err := b.awaitEnd(); err != nil {
		return r, fmt.Errorf("first file: %w", err)
	}
	return t.workload.measure(b)
}
