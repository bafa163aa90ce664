package connectorcmd

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/lines"
	"github.com/bucket-relay/bucket-relay/spool/bucket"
)

// NewBucket returns the command bucket.
func NewBucket() *cobra.Command {
	var cfg bucket.Config
	cmd := &cobra.Command{
		Use:   "bucket --spool DIR",
		Short: "Collect lines into files, one file per time interval",
		Long: `Read lines from standard input, and write the lines of each time interval to one
file in a directory, usually an outbox. No running node is required.

Files are named <prefix><day>.<slot><suffix>. The day counts from 1970-01-01
UTC, and the slot is the time since midnight divided by --unit, rounded up. With
a unit of 5s, a line read at 00:01:00 on 2026-11-26 goes to 20783.12.bucket.

A power failure loses the lines of the current interval. After kill -9, the next
run with the same --prefix recovers them. Lines longer than 16 MiB are skipped.
The exit code is 1 if a line was skipped or could not be written.`,
		Example: `  date | bucket-relay bucket --unit 1m --spool /srv/A --suffix .txt
  tail -F app.log | bucket-relay bucket --spool /srv/A --unit 1s --prefix app-`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringVar(&cfg.Dir, "spool", "", "existing directory to write the files to (required)")
	cli.DurationVar(cmd, &cfg.Unit, "unit", bucket.DefaultUnit, "length of an interval, from 1ms to 24h")
	cmd.Flags().StringVar(&cfg.Prefix, "prefix", "", "file name prefix; must differ for each process that writes to the directory")
	cmd.Flags().StringVar(&cfg.Suffix, "suffix", bucket.DefaultSuffix, "file name suffix")
	journal := cmd.Flags().Bool("journal", true, "keep buffered lines on disk; with --journal=false, kill -9 loses them")
	cli.CompleteFlag(cmd, "spool", cli.Directories)
	cli.NoCompletion(cmd, "unit", "prefix", "suffix")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkBucket(cfg); err != nil {
			return cli.Usage(err)
		}
		cfg.NoJournal = !*journal
		cfg.OnError = errorPrinter(cmd.ErrOrStderr(), "bucket")
		return lines.FillBuckets(cmd.Context(), cfg, cmd.InOrStdin())
	}
	return cmd
}

// checkBucket validates the configuration. Unlike package bucket, it rejects zero and empty values
// instead of using defaults.
func checkBucket(cfg bucket.Config) error {
	switch {
	case cfg.Dir == "":
		return errors.New("--spool DIR is required")
	case cfg.Unit == 0:
		return errors.New("--unit 0s: want 1ms to 24h")
	case cfg.Suffix == "":
		return errors.New("--suffix is empty: want a suffix such as " + bucket.DefaultSuffix)
	}
	return cfg.Validate()
}

// repeatInterval is how long a repeated error is suppressed.
const repeatInterval = 10 * time.Second

// errorPrinter returns a function that prints a running command's errors. It suppresses an error with
// the same cause as the previous one for repeatInterval, because errors may repeat many times a second.
func errorPrinter(w io.Writer, command string) func(error) {
	var mu sync.Mutex
	var last string
	var at time.Time
	return func(err error) {
		cause := err.Error()
		if errno, ok := errors.AsType[syscall.Errno](err); ok {
			cause = errno.Error()
		}
		mu.Lock()
		defer mu.Unlock()
		if cause == last && time.Since(at) < repeatInterval {
			return
		}
		last = cause
		at = time.Now()
		fmt.Fprintf(w, "bucket-relay %s: %v\n", command, err)
	}
}
