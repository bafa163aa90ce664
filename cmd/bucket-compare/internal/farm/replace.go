//go:build linux

package farm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	expiryFactor  = 10 // a killed worker leaves the table after this multiple of failover_after
	jobsPerWorker = 3  // in each batch
)

// replacement is the trial in which all workers of a member are replaced again and again.
type replacement struct {
	*member
	workers []*process
	rows    [][]string // the member's footprint at each moment
	faults  error      // the failures after which the trial continues
}

// reportReplacements runs the case replace. After a failure, it prints the rows that it has.
func (c *Comparison) reportReplacements(ctx context.Context, stdout io.Writer) error {
	var r replacement
	var repeats int
	err := c.runTrial(ctx, upperCase(longScript), 0, func(b *testbed) (err error) {
		r.member, err = startFarm(b)
		if err != nil {
			return err
		}
		if err := r.run(c); err != nil {
			return err
		}
		repeats, err = b.countRepeats()
		return errors.Join(err, r.faults)
	})
	harness.PrintTable(stdout, footprintHead, r.rows, 1, len(footprintHead))
	if err != nil {
		fmt.Fprintln(stdout, "\nThe replacement of the workers failed.")
		return fmt.Errorf("replace: %w", err)
	}
	fmt.Fprintf(stdout, "\nIn this single run, all %d jobs have their result. Repeated jobs left %d further results.\n", r.jobs, repeats)
	return nil
}

func (r *replacement) run(c *Comparison) error {
	if _, err := r.query("clusters", "set", "jobs", "--failover-after", c.failoverAfter.String()); err != nil {
		return err
	}
	if err := r.record("No worker yet"); err != nil {
		return err
	}
	if err := r.startGeneration(c.workers); err != nil {
		return err
	}
	if _, err := r.runBatch(workTool, jobsPerWorker*c.workers); err != nil {
		return err
	}
	if err := r.record(fmt.Sprint(c.workers, " workers")); err != nil {
		return err
	}
	for round := 1; round <= c.replacements; round++ {
		fmt.Fprintf(os.Stderr, "replacement %d of %d\n", round, c.replacements)
		if err := r.replaceUnderLoad(); err != nil {
			return err
		}
		if round > 1 && round < c.replacements {
			continue
		}
		if err := r.record(fmt.Sprint("After replacement ", round)); err != nil {
			return err
		}
	}
	if err := r.stopAll(); err != nil {
		return err
	}
	if err := r.record("All workers stopped"); err != nil || c.rest <= 0 {
		return err
	}
	fmt.Fprintln(os.Stderr, "resting for", c.rest)
	if err := r.Sleep(c.rest); err != nil {
		return err
	}
	return r.record(fmt.Sprintf("%.0f s later", c.rest.Seconds()))
}

func (r *replacement) startGeneration(count int) (err error) {
	// Real workers have their own processors. Here they would leave the member a hundredth of this machine.
	r.workers, err = r.startWorkers(count, "nice", "-n", "19")
	if err != nil {
		return err
	}
	return r.awaitWorkers()
}

// replaceUnderLoad submits a batch, and replaces all workers when a third of it is done. Every second worker is killed.
// The next batch waits for this batch, because a job fails if several of its workers vanish.
func (r *replacement) replaceUnderLoad() error {
	old := r.workers
	resultsBefore, err := os.ReadDir(r.Path(resultsDir))
	if err != nil {
		return err
	}
	jobs, err := r.submit(jobsPerWorker * len(old))
	if err != nil {
		return err
	}
	if err := r.awaitEntries(resultsDir, len(resultsBefore)+len(old)); err != nil {
		return err
	}
	var stopped []*process
	for i, worker := range old {
		signal := syscall.SIGKILL
		if i%2 == 1 {
			signal = syscall.SIGTERM
			stopped = append(stopped, worker)
		}
		if err := worker.signal(signal); err != nil {
			return err
		}
	}
	if err := r.startGeneration(len(old)); err != nil {
		return err
	}
	if err := r.awaitResults(jobs); err != nil {
		return err
	}
	return r.awaitExits(stopped)
}

func (r *replacement) stopAll() error {
	stopped := r.workers
	r.workers = nil
	for _, worker := range stopped {
		if err := worker.signal(syscall.SIGTERM); err != nil {
			return err
		}
	}
	return r.awaitExits(stopped)
}

// awaitExits waits for workers that have received SIGTERM. It adds their failures to faults, and the trial continues.
func (r *replacement) awaitExits(workers []*process) error {
	for _, worker := range workers {
		if err := r.Await("a worker to stop", func() bool { return len(worker.exited) > 0 }); err != nil {
			return err
		}
		if err := <-worker.exited; err != nil {
			r.faults = errors.Join(r.faults, fmt.Errorf("worker after SIGTERM: %w", err))
		}
	}
	return nil
}

// record waits until the member lists only the running workers, and then adds a row. If old workers remain, it adds that
// failure to faults, and the trial continues.
func (r *replacement) record(moment string) error {
	err := r.awaitPool("the old workers to leave", func(pool []inbox) bool {
		sites, err := r.countSites()
		return err == nil && sites == len(r.workers) && len(pool) == len(r.workers)
	})
	r.faults = errors.Join(r.faults, err)
	if err := r.Sleep(settleTime); err != nil {
		return err
	}
	cells, err := r.footprint()
	if err != nil {
		return err
	}
	r.rows = append(r.rows, append([]string{moment}, cells...))
	return nil
}
