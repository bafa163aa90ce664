//go:build linux

package harness

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Options holds the flags that all comparisons have.
type Options struct {
	Relay string // the path of the binary
	Dir   string // the parent of the workspaces
	Runs  int
	Scale float64
}

// Parse adds the options to flags, parses args and checks the options. The current value of Runs is its default.
func (o *Options) Parse(flags *flag.FlagSet, args []string) error {
	flags.StringVar(&o.Relay, "relay", "bin/bucket-relay", "`path` of the binary to measure")
	flags.StringVar(&o.Dir, "dir", os.TempDir(), "`directory` for temporary files, on the disk to measure")
	flags.IntVar(&o.Runs, "runs", o.Runs, "number of runs; the tables show the median")
	flags.Float64Var(&o.Scale, "scale", 1, "`factor` up to 1 for the size of the workloads")
	err := flags.Parse(args)
	if err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if o.Runs < 1 || o.Runs > 100 {
		err = errors.New("--runs must be from 1 to 100")
	}
	if inRange := o.Scale > 0 && o.Scale <= 1; !inRange {
		err = errors.Join(err, errors.New("--scale must be above 0 and at most 1"))
	}
	return err
}

// ListFlag defines a flag that selects some of the default and the optional choices.
func ListFlag(flags *flag.FlagSet, selected *[]string, name string, defaults []string, optional ...string) {
	*selected = defaults
	choices := slices.Concat(defaults, optional)
	all := strings.Join(choices, ",")
	flags.Func(name, "comma-separated `list` of "+name+" (default "+strings.Join(defaults, ",")+")", func(text string) error {
		*selected = strings.Split(text, ",")
		for _, choice := range *selected {
			if !slices.Contains(choices, choice) {
				return fmt.Errorf("%q is not one of %s", choice, all)
			}
		}
		return nil
	})
}

// MakeAbsolute converts each path that is not empty, so that it stays valid for a program in a [Workspace].
func MakeAbsolute(paths ...*string) error {
	for _, path := range paths {
		if *path == "" {
			continue
		}
		absolute, err := filepath.Abs(*path)
		if err != nil {
			return err
		}
		*path = absolute
	}
	return nil
}
