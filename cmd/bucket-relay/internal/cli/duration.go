package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// duration is the value of a flag that accepts Go's durations and whole days, such as 2d.
type duration time.Duration

// DurationFlag adds such a flag.
func DurationFlag(cmd *cobra.Command, name string, value time.Duration, usage string) *time.Duration {
	DurationVar(cmd, &value, name, value, usage)
	return &value
}

// DurationVar is like DurationFlag for an existing variable.
func DurationVar(cmd *cobra.Command, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	cmd.Flags().Var((*duration)(to), name, usage)
}

// Set implements pflag.Value.
func (d *duration) Set(text string) error {
	parsed, err := httpapi.ParseDuration(text)
	if err != nil {
		return errors.New("want a duration with a unit, such as 30s, 5m, 12h or 2d")
	}
	*d = duration(parsed)
	return nil
}

// String implements pflag.Value. It returns 0 without a unit, so that the help omits that default.
func (d *duration) String() string {
	if *d == 0 {
		return "0"
	}
	return console.Duration(time.Duration(*d))
}

// Type implements pflag.Value.
func (*duration) Type() string { return "duration" }
