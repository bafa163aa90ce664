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
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// Help describes the subcommand.
const Help = `Gives jobs of one second to two workers, through inboxes with the option worker
and through NATS JetStream with three replicas. One worker loses its machine, is
killed, is slow, or joins late. The table shows the time, and the lost and
repeated jobs. All servers listen on the loopback interface.

A run takes less than two minutes, because all cases run at the same time.
--scale shortens the jobs, but not the tools' timeouts.
"bucket-compare --help" shows how to build nats-server.
`

// Comparison holds the flags of the subcommand.
type Comparison struct {
	harness.Options
	bin string
}

// Parse defines the subcommand's flags, and sets c from args.
func (c *Comparison) Parse(flags *flag.FlagSet, args []string) error {
	c.Runs = 1
	return c.parse(flags, args)
}

func (c *Comparison) parse(flags *flag.FlagSet, args []string) error {
	flags.StringVar(&c.bin, "bin", "bin", "`directory` of nats-server")
	return c.Options.Parse(flags, args)
}

func (c *Comparison) natsServer() string { return filepath.Join(c.bin, "nats-server") }

// findPrograms makes the paths absolute, and returns the versions of the programs.
func (c *Comparison) findPrograms(ctx context.Context) ([]string, error) {
	if err := harness.MakeAbsolute(&c.Relay, &c.Dir, &c.bin); err != nil {
		return nil, err
	}
	programs := []harness.Program{{Title: "bucket-relay", Path: c.Relay}, {Title: "NATS", Path: c.natsServer()}}
	versions, err := harness.Versions(ctx, harness.Loopback, programs)
	if err != nil {
		return nil, fmt.Errorf("%w; --help lists the required programs", err)
	}
	return versions, nil
}

// subnet returns the first three numbers of the addresses of a trial. The process id keeps concurrent comparisons apart.
func subnet(trial int) string { return fmt.Sprintf("127.%d.%d", 1+os.Getpid()%250, 200+trial) }

// Run prints the table even if trials failed, and then returns their errors.
func (c *Comparison) Run(ctx context.Context, stdout io.Writer) error {
	begun := time.Now()
	versions, err := c.findPrograms(ctx)
	if err != nil {
		return err
	}
	var rows []*row
	for _, s := range scenarios(time.Duration(c.Scale * float64(time.Second))) {
		rows = append(rows,
			&row{scenario: s, title: "**bucket-relay**", tool: &relayTool{program: c.Relay}},
			&row{scenario: s, title: "NATS", tool: &natsTool{program: c.natsServer()}})
	}
	for run := range c.Runs {
		fmt.Fprintf(os.Stderr, "run %d of %d: %d trials\n", run+1, c.Runs, len(rows))
		var trials sync.WaitGroup
		for i, r := range rows {
			trials.Go(func() { r.record(runTrial(ctx, c.Dir, subnet(i), r.scenario, r.tool)) })
		}
		trials.Wait()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	var cells [][]string
	var failed error
	for _, r := range rows {
		cells = append(cells, r.cells())
		failed = errors.Join(failed, r.err)
	}
	harness.PrintTable(stdout, []string{"Case", "Tool", "Time", "Ratio to the ideal", "Lost jobs", "Repeats"}, cells, 2, 6)
	fmt.Fprintf(stdout, "\n%s.\n\n", harness.DescribeSetup(c.Runs, begun, versions))
	return failed
}

// row holds the trials of one scenario with one tool.
type row struct {
	scenario scenario
	title    string
	tool     tool

	times         []time.Duration
	lost, repeats int // in the worst run
	err           error
}

func (r *row) record(o outcome, err error) {
	if err != nil {
		r.err = errors.Join(r.err, fmt.Errorf("%s, %s: %w", r.scenario.title, r.title, err))
		return
	}
	r.times = append(r.times, o.took)
	r.lost = max(r.lost, o.lost)
	r.repeats = max(r.repeats, o.repeats)
}

func (r *row) cells() []string {
	cells := []string{fmt.Sprintf("%d jobs; %s", r.scenario.jobs(), r.scenario.title), r.title}
	switch {
	case r.err != nil:
		return append(cells, "failed", "", "", "")
	case r.lost > 0:
		cells = append(cells, "unfinished", "")
	default:
		seconds := harness.Median(r.times).Seconds()
		cells = append(cells, fmt.Sprintf("%.1f s", seconds), fmt.Sprintf("%.2f", seconds/r.scenario.ideal.Seconds()))
	}
	return append(cells, fmt.Sprint(r.lost), fmt.Sprint(r.repeats))
}
