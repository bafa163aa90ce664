//go:build linux

package links

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// Help describes the subcommand.
const Help = `Sends files from a site to a centre over emulated links, with bucket-relay,
rsync and Syncthing, and measures the time and the IP bytes. The tools run in
network namespaces that have no other route. The defaults take about ten minutes.

Needs root, iproute2, rsync, OpenSSH and Syncthing.

Profiles, which apply to readings, logs and large:
  wan   100 Mbit/s, 80 ms round trip
  lte   5 Mbit/s, 60 ms, 1 % loss
  sat   1 Mbit/s, 600 ms
  2g    64 kbit/s, 500 ms

Tools:
  relay, relay-tunnel           bucket-relay, without and with a tunnel
  processed, processed-tunnel   the same with "acknowledge: processed"
  baseline, baseline-tunnel     the binary of --baseline, if it is set
  rsync, rsync-open             rsync -z over a new or an open ssh connection
  rsync-bbr                     rsync-open with BBR, which the relay also uses
  syncthing                     a send-only and a receive-only folder

Workloads:
  readings, logs, large   a backlog of small JSON files or CSV logs, or one large file
  second, minute          one reading per second or minute
  idle, stopped           no new files, without and with unread files in the inbox
  versions                a file replaces its previous version (needs sqlite3)
  tree, tree-large        the first copy of 100,000 or a million files
  tree-new                one new file in a copied tree

A quick check:
  sudo bin/bucket-compare links --scale 0.01 --profiles lte --workloads readings
`

// Comparison holds the flags of the subcommand.
type Comparison struct {
	harness.Options
	baseline                   string
	profiles, tools, workloads []string
	jobs                       int
	window                     time.Duration // of the steady workloads, before scaling
	limit                      time.Duration // for each wait of a trial
}

// Parse defines the subcommand's flags, and sets c from args.
func (c *Comparison) Parse(flags *flag.FlagSet, args []string) error {
	c.Runs = 1
	flags.StringVar(&c.baseline, "baseline", "", "`path` of another version of bucket-relay, to measure in the same run")
	harness.ListFlag(flags, &c.profiles, "profiles", []string{"wan", "lte", "sat", "2g"})
	harness.ListFlag(flags, &c.tools, "tools",
		[]string{"relay", "relay-tunnel", "baseline", "baseline-tunnel", "rsync", "rsync-open", "rsync-bbr", "syncthing"},
		"processed", "processed-tunnel")
	harness.ListFlag(flags, &c.workloads, "workloads", []string{"readings", "logs", "large", "second", "minute", "idle"},
		"stopped", "versions", "tree", "tree-new", "tree-large")
	flags.IntVar(&c.jobs, "jobs", 8, "number of backlogs that cross slow links at the same time")
	flags.DurationVar(&c.window, "window", 10*time.Minute, "duration of minute, idle, stopped and tree-new; --scale shortens it")
	flags.DurationVar(&c.limit, "limit", 2*time.Minute, "time after which a start or a delivery counts as failed")
	err := c.Options.Parse(flags, args)
	if c.jobs < 1 || c.window <= 0 || c.limit <= 0 {
		err = errors.Join(err, errors.New("--jobs, --window and --limit must be positive"))
	}
	if err != nil {
		return err
	}
	if len(selectTools(c)) == 0 {
		return errors.New("the selected tools need --baseline")
	}
	return nil
}

// Run prints the tables even if trials failed, and then returns their errors.
func (c *Comparison) Run(ctx context.Context, stdout io.Writer) error {
	if os.Geteuid() != 0 {
		return errors.New("creating network namespaces needs root")
	}
	if err := harness.MakeAbsolute(&c.Relay, &c.Dir, &c.baseline); err != nil {
		return err
	}
	begun := time.Now()
	tools := selectTools(c)
	workloads := selectWorkloads(c)
	versions, err := toolVersions(ctx, tools) // also fails early if a tool is missing
	if err != nil {
		return err
	}
	trials := planTrials(c, workloads, tools)
	runTrials(ctx, c, trials)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	printTables(stdout, workloads, tools, trials)
	fmt.Fprintf(stdout, "\n%s.\n\n", harness.DescribeSetup(c.Runs, begun, versions))
	for _, t := range trials {
		if t.err != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", t, t.err))
		}
	}
	return err
}
