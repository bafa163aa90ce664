//go:build linux

package farm

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// Help describes the subcommand.
const Help = `Measures "bucket-relay work". All servers listen on the loopback interface, or in
network namespaces that have no other route. Needs GNU parallel, rsync, OpenSSH,
curl and xz.

Cases:
  small     1,000 small jobs on two workers, beside lasting workers and GNU parallel
  lan       jobs of 1 s on two workers, beside GNU parallel
  distant   the same with a round trip of 80 ms (needs root and iproute2)
  real      jobs of xz on two workers, beside GNU parallel and a local xargs -P
  start     the time from the start of a worker to its first job
  idle      the memory of an idle worker
  replace   the member's state while its workers are replaced under load

--runs applies to small, real, start and idle. --scale reduces the jobs of small,
lan, distant and real. A quick check:
  sudo bin/bucket-compare farm --runs 1 --scale 0.1 --workers 10 --replacements 2 --rest 0
`

// Comparison holds the flags of the subcommand.
type Comparison struct {
	harness.Options
	cases         []string
	workers       int
	replacements  int
	failoverAfter time.Duration
	rest          time.Duration
}

// Parse defines the subcommand's flags, and sets c from args.
func (c *Comparison) Parse(flags *flag.FlagSet, args []string) error {
	c.Runs = 3
	harness.ListFlag(flags, &c.cases, "cases", []string{"small", "lan", "distant", "real", "start", "idle", "replace"})
	flags.IntVar(&c.workers, "workers", 100, "number of workers in the case replace")
	flags.IntVar(&c.replacements, "replacements", 10, "how often the case replace replaces all workers")
	flags.DurationVar(&c.failoverAfter, "failover-after", 3*time.Second, "the pool's failover_after in the case replace")
	flags.DurationVar(&c.rest, "rest", 5*time.Minute, "how long the member is idle before the last row of the case replace")
	if err := c.Options.Parse(flags, args); err != nil {
		return err
	}
	if c.workers < 1 || c.replacements < 1 || c.failoverAfter <= 0 {
		return errors.New("--workers, --replacements and --failover-after must be above 0")
	}
	return nil
}

// Run prints the tables even if cases failed, and then returns their errors.
func (c *Comparison) Run(ctx context.Context, stdout io.Writer) error {
	if err := harness.MakeAbsolute(&c.Relay, &c.Dir); err != nil {
		return err
	}
	begun := time.Now()
	programs := []harness.Program{{Title: "bucket-relay", Path: c.Relay}, {Title: "GNU parallel", Path: "parallel"}}
	versions, err := harness.Versions(ctx, harness.Loopback, append(programs, harness.Rsync...))
	if err != nil {
		return fmt.Errorf("%w; --help lists the required programs", err)
	}
	rows, failed := c.measureRows(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if len(rows) > 0 {
		harness.PrintTable(stdout, []string{"Case", "Tool", "Result", "Ratio"}, rows, 2, 3)
	}
	if slices.Contains(c.cases, "replace") {
		fmt.Fprintln(os.Stderr, "case replace")
		failed = errors.Join(failed, c.reportReplacements(ctx, stdout))
	}
	fmt.Fprintf(stdout, "\n%s.\n\n", harness.DescribeSetup(c.Runs, begun, versions))
	return failed
}

// measureRows runs the selected cases of the first table.
func (c *Comparison) measureRows(ctx context.Context) (rows [][]string, failed error) {
	measures := map[string]func(context.Context) ([][]string, error){
		"small":   c.measureSmall,
		"lan":     func(ctx context.Context) ([][]string, error) { return c.measureLong(ctx, "on loopback", 0) },
		"distant": func(ctx context.Context) ([][]string, error) { return c.measureLong(ctx, "80 ms away", distance) },
		"real":    c.measureReal,
		"start":   c.measureStart,
		"idle":    c.measureIdle,
	}
	for _, name := range c.cases {
		measure, isRow := measures[name]
		if !isRow {
			continue
		}
		fmt.Fprintln(os.Stderr, "case", name)
		more, err := measure(ctx)
		if err != nil {
			more = [][]string{{name, "", "failed", ""}}
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
		}
		rows = append(rows, more...)
	}
	return rows, failed
}
