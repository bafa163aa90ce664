package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/bench"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
)

const benchHelp = `Measure how fast files move from an outbox to an inbox on this machine. RATIO is
that speed as a fraction of the limit, which is the fastest equally durable local
copy. The table has the median of all runs, then the lowest and the highest.

Workloads:
  small     10,000 files of 1 KiB
  medium    10,000 files of 100 KiB
  large     one file of 2 GiB
  latency   400 files of 1 KiB, one every 50 ms
  queue     200,000 files of 1 KiB that wait before the sender starts
  backlog   like queue, with 1,000,000 files
  ordered, ordered-backlog
            like small and backlog, from an ordered outbox
  processed, processed-each
            like small, with a consumer that renames the files, or with 'each'
  retained  like processed, with 100,000 files and without a consumer

The default workloads take about ten minutes, and --quick takes one. The files
are removed at the end. The exit code is 1 if a workload fails.`

// benchFlags is the command line of bench.
type benchFlags struct {
	cfg             bench.Config
	names           []string
	scale           float64
	quick, markdown bool
	ext4, xfs       string
}

// NewBench returns the command bench.
func NewBench(version string) *cobra.Command {
	var o benchFlags
	cmd := &cobra.Command{
		Use:   "bench [--dir DIR]",
		Short: "Benchmark a relay against a local copy on the same disk",
		Long:  benchHelp,
		Example: `  bucket-relay bench --quick
  bucket-relay bench --dir /var/tmp --workload small --scale 0.01 --runs 1
  bucket-relay bench --workload small,large --key`,
	}
	self, _ := os.Executable() // on failure, the benchmark reports the missing binary
	o.cfg = bench.Config{Binary: self, Version: version}
	cmd.Flags().StringVar(&o.cfg.Dir, "dir", "", "directory on the disk to measure (default: $TMPDIR)")
	cmd.Flags().StringSliceVar(&o.names, "workload", []string{"small", "medium", "large", "latency", "queue"},
		"comma-separated workloads to measure")
	cmd.Flags().IntVar(&o.cfg.Runs, "runs", 3, "number of runs; --quick changes the default to 1")
	cmd.Flags().Float64Var(&o.scale, "scale", 1, "multiply the number of files, or the size of the large file, by this factor")
	cmd.Flags().BoolVar(&o.quick, "quick", false, "use fewer and smaller files, and one run")
	cmd.Flags().StringVar(&o.ext4, "ext4", "", "measure on an ext4 image of this size, such as 8GiB; needs root and Linux")
	cmd.Flags().StringVar(&o.xfs, "xfs", "", "like --ext4, with an XFS image")
	cmd.Flags().StringVar(&o.cfg.ProfileDir, "profile", "", "write a CPU profile of each node and run to this directory")
	cmd.Flags().BoolVar(&o.cfg.Key, "key", false, "give the nodes a network key, so that they use TLS")
	cmd.Flags().Uint64Var(&o.cfg.Seed, "seed", 1, "seed for the random file content")
	cmd.Flags().BoolVar(&o.markdown, "markdown", false, "print the table as Markdown")
	cli.CompleteFlag(cmd, "dir", cli.Directories)
	cli.CompleteFlag(cmd, "profile", cli.Directories)
	cli.CompleteFlag(cmd, "workload", cli.OneOf("small", "medium", "large", "latency", "queue", "backlog", "ordered", "ordered-backlog",
		"processed", "processed-each", "retained"))
	cli.NoCompletion(cmd, "runs", "scale", "ext4", "xfs", "seed")
	cli.GroupFlags(cmd, "Flags that choose the workloads", "workload", "quick", "runs", "scale", "seed", "key")
	cli.GroupFlags(cmd, "Flags that choose the disk", "dir", "ext4", "xfs")
	return cli.LocalCommand(cmd, o.run)
}

func (o *benchFlags) run(ctx context.Context, c *cli.Call) (err error) {
	cfg := o.cfg
	all := bench.Standard()
	if o.quick {
		all = bench.Quick()
	}
	if o.quick && !c.Cmd.Flags().Changed("runs") {
		cfg.Runs = 1
	}
	if cfg.Runs < 1 || cfg.Runs > 100 {
		return cli.Usage(fmt.Errorf("--runs %d: want 1 to 100", cfg.Runs))
	}
	if c.JSON && o.markdown {
		return cli.Usage(errors.New("give --json or --markdown, not both"))
	}
	if o.ext4 != "" && o.xfs != "" {
		return cli.Usage(errors.New("give --ext4 or --xfs, not both"))
	}
	cfg.Workloads, err = bench.Pick(all, o.names, o.scale)
	if err != nil {
		return cli.Usage(err)
	}
	image, size := "ext4", o.ext4
	if o.xfs != "" {
		image = "xfs"
		size = o.xfs
	}
	cfg.Image = image
	cfg.ImageBytes, err = bench.ParseImageSize(size)
	if err != nil {
		return cli.Usage(fmt.Errorf("--%s %q: %w", cfg.Image, size, err))
	}
	return measure(ctx, c, cfg, o.markdown)
}

// measure runs the benchmark and prints the report. An interrupt stops it cleanly. Further
// interrupts are ignored, because the benchmark's files must be removed.
func measure(ctx context.Context, c *cli.Call, cfg bench.Config, markdown bool) error {
	if cfg.ProfileDir != "" {
		if err := os.MkdirAll(cfg.ProfileDir, 0o750); err != nil {
			return err
		}
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg.Progress = func(text string) { fmt.Fprintln(c.Stderr, text) }
	report, err := bench.Run(ctx, cfg)
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("interrupted; temporary files were removed: %w", err)
	case len(report.Rows) == 0:
		return err
	}
	return errors.Join(err, cli.Show(c, report, nil, func(w io.Writer, r bench.Report) { bench.Print(w, r, markdown) }))
}
