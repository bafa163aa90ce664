//go:build linux

// Command links measures bucket-relay, rsync and Syncthing over emulated links, and prints Markdown
// tables. ../benchmarks builds and runs it, and deploy/manual/benchmarks.md describes the method.
//
// A trial is one run of one workload with one tool. Each trial has its own link, directories and
// processes. All tools run in the link's network namespaces, which have no other route.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options holds the command line flags.
type options struct {
	relay, baseline, dir       string
	profiles, tools, workloads []string
	runs, jobs                 int
	scale                      float64
	window                     time.Duration // of the steady workloads, before scaling
	limit                      time.Duration // for each wait of a trial
}

func main() {
	o, err := parseFlags(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "links:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "links:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("links", flag.ExitOnError)
	flags.StringVar(&o.relay, "relay", "bin/bucket-relay", "the binary to measure")
	flags.StringVar(&o.baseline, "baseline", "", "the absolute path of another version, to measure in the same run")
	flags.StringVar(&o.dir, "dir", os.TempDir(), "a directory for the outboxes and inboxes")
	listFlag(flags, &o.profiles, "profiles", []string{"wan", "lte", "sat", "2g"})
	listFlag(flags, &o.tools, "tools", []string{"relay", "relay-tunnel", "baseline", "baseline-tunnel", "rsync", "rsync-open", "syncthing"},
		"processed", "processed-tunnel")
	listFlag(flags, &o.workloads, "workloads", []string{"readings", "logs", "large", "second", "minute", "idle"}, "stopped", "versions", "tree", "tree-new", "tree-large")
	flags.IntVar(&o.runs, "runs", 1, "number of runs")
	flags.IntVar(&o.jobs, "jobs", 8, "number of backlogs that cross slow links at the same time")
	flags.Float64Var(&o.scale, "scale", 1, "factor for the number of files, the size of the large file and the window")
	flags.DurationVar(&o.window, "window", 10*time.Minute, "duration of the workloads minute, idle, stopped and tree-new")
	flags.DurationVar(&o.limit, "limit", 2*time.Minute, "time after which a start or a delivery counts as failed")
	_ = flags.Parse(args) // exits on an error
	if flags.NArg() > 0 || o.runs < 1 || o.jobs < 1 || !(o.scale > 0 && o.scale <= 1) || o.window <= 0 || o.limit <= 0 {
		return o, errors.New("want positive runs, jobs, window and limit, a scale above 0 and up to 1, and no arguments")
	}
	return o, nil
}

// listFlag defines a flag that selects some of the default and the optional choices.
func listFlag(flags *flag.FlagSet, selected *[]string, name string, defaults []string, optional ...string) {
	*selected = defaults
	choices := slices.Concat(defaults, optional)
	all := strings.Join(choices, ",")
	flags.Func(name, "comma-separated `list` of "+name+" out of "+all+" (default "+strings.Join(defaults, ",")+")", func(text string) error {
		*selected = strings.Split(text, ",")
		for _, choice := range *selected {
			if !slices.Contains(choices, choice) {
				return fmt.Errorf("%q is not one of %s", choice, all)
			}
		}
		return nil
	})
}

// run prints the tables even if trials failed, and then returns their errors.
func run(ctx context.Context, o options) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("creating network namespaces needs root")
	}
	if o.relay, err = filepath.Abs(o.relay); err != nil {
		return err
	}
	if o.dir, err = filepath.Abs(o.dir); err != nil {
		return err
	}
	tools, workloads, begun := selectTools(o), selectWorkloads(o), time.Now()
	versions, err := toolVersions(ctx, tools) // also fails early if a tool is missing
	if err != nil {
		return err
	}
	trials := planTrials(o, workloads, tools)
	runTrials(ctx, o, trials)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	printTables(os.Stdout, workloads, tools, trials)
	printSetup(os.Stdout, o, versions, begun)
	for _, t := range trials {
		if t.err != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", t, t.err))
		}
	}
	return err
}
