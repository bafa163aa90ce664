//go:build linux

package pool

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// ChainHelp describes the subcommand chain.
const ChainHelp = `Sends small jobs through three stages into an archive: through "bucket-relay work
--from", and through NATS JetStream with three replicas and sync_interval: always.
Each stage has two workers, which run cat for one job at a time. The table shows
the rate with a backlog, and the time of one job on the idle chain.

"bucket-compare --help" shows how to build nats-server.
`

const (
	chainBacklog = 1000
	idleJobs     = 21
	idlePause    = 300 * time.Millisecond
	arrivalPoll  = time.Millisecond
)

// chainQueues names the input of each stage, and then the archive.
var chainQueues = []string{workQueue, "second", "third", resultQueue}

// chainTool passes the jobs of one trial through the stages.
type chainTool interface {
	// startChain starts a server on each machine, and a worker of each stage on all machines but the first. The first machine
	// stores each result durably in the directory archive, under the job's name.
	startChain(machines []*machine, archive string) error
	submitAll(jobs []string) error
}

// ChainComparison holds the flags of the subcommand chain.
type ChainComparison struct{ Comparison }

// Parse defines the subcommand's flags, and sets c from args.
func (c *ChainComparison) Parse(flags *flag.FlagSet, args []string) error {
	c.Runs = 3
	return c.parse(flags, args)
}

// chainRow holds the trials of one tool.
type chainRow struct {
	title     string
	tool      chainTool
	rates     []float64
	latencies []time.Duration
}

// Run lets the tools take turns, and prints the table.
func (c *ChainComparison) Run(ctx context.Context, stdout io.Writer) error {
	begun := time.Now()
	versions, err := c.findPrograms(ctx)
	if err != nil {
		return err
	}
	rows := []*chainRow{
		{title: "**bucket-relay**", tool: &relayTool{program: c.Relay}},
		{title: "NATS, `sync_interval: always`", tool: &natsTool{program: c.natsServer()}},
	}
	backlog := max(1, int(c.Scale*chainBacklog))
	for run := range c.Runs {
		for _, r := range rows {
			fmt.Fprintf(os.Stderr, "run %d of %d: %s\n", run+1, c.Runs, r.title)
			err := withMachines(ctx, c.Dir, subnet(0), func(t *trial) error { return r.measure(t, backlog) })
			if err != nil {
				return fmt.Errorf("%s: %w", r.title, err)
			}
		}
	}
	var cells [][]string
	for _, r := range rows {
		latency := harness.Median(r.latencies).Seconds() * 1000
		cells = append(cells, []string{r.title, fmt.Sprintf("%.0f jobs/s", harness.Median(r.rates)), fmt.Sprintf("%.0f ms", latency)})
	}
	harness.PrintTable(stdout, []string{"Tool", fmt.Sprintf("%d jobs", backlog), "One job on the idle chain"}, cells, 1, 3)
	fmt.Fprintf(stdout, "\n%s.\n\n", harness.DescribeSetup(c.Runs, begun, versions))
	return nil
}

func (r *chainRow) measure(t *trial, backlog int) error {
	if err := r.tool.startChain(t.machines, t.Path("results")); err != nil {
		return err
	}
	if _, err := r.pass(t, "warm-up", idleJobs); err != nil {
		return err
	}
	var latencies []time.Duration
	for job := range idleJobs {
		took, err := r.pass(t, fmt.Sprint("idle", job), 1)
		if err := errors.Join(err, t.Sleep(idlePause)); err != nil {
			return err
		}
		latencies = append(latencies, took)
	}
	took, err := r.pass(t, "backlog", backlog)
	if err != nil {
		return err
	}
	r.latencies = append(r.latencies, harness.Median(latencies))
	r.rates = append(r.rates, float64(backlog)/took.Seconds())
	return nil
}

// pass submits a batch of jobs, and returns the time until the archive has their results.
func (r *chainRow) pass(t *trial, batch string, size int) (time.Duration, error) {
	jobs := make([]string, size)
	for i := range jobs {
		jobs[i] = batch + "-" + jobName(i)
	}
	begun := time.Now()
	if err := r.tool.submitAll(jobs); err != nil {
		return 0, err
	}
	for _, job := range jobs {
		for !t.hasResult(job) {
			if time.Since(begun) > timeLimit {
				return 0, fmt.Errorf("%s has no result after %v", job, timeLimit)
			}
			if err := t.Sleep(arrivalPoll); err != nil {
				return 0, err
			}
		}
	}
	return time.Since(begun), nil
}

// storeDurably writes a file under a temporary name, and syncs its content and its final name.
func storeDurably(path string, content []byte) error {
	draft := filepath.Join(filepath.Dir(path), ".draft")
	f, err := os.OpenFile(draft, os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Close(), os.Rename(draft, path)); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
