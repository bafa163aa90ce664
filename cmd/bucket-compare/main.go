//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/farm"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/links"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/local"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/pool"
)

const usage = `Usage: bucket-compare COMMAND [FLAGS]

Measures bucket-relay against other tools. Markdown tables go to standard
output, and progress goes to standard error.

Commands:
  local   NSQ, NATS and rsync, between two directories on one disk
  links   rsync and Syncthing, over emulated slow links (needs root)
  pool    NATS, as a work queue whose workers fail, lag or join
  chain   NATS, as three stages of a pipeline
  farm    GNU parallel, beside workers that come and go

"bucket-compare COMMAND --help" lists a command's requirements and flags.
To build the programs into bin/, run this in the root of the repository:
  make build && go -C cmd/bucket-compare build -o ../../bin/ . tool

The exit code is 1 if a measurement failed, and 2 for an invalid command line.
`

// comparison is a subcommand with the values of its flags.
type comparison interface {
	Parse(flags *flag.FlagSet, args []string) error
	Run(ctx context.Context, stdout io.Writer) error
}

func main() {
	c, err := parse(os.Args[1:], os.Stdout)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "bucket-compare: %v\nUse --help for usage.\n", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := c.Run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bucket-compare:", err)
		os.Exit(1)
	}
}

// parse returns the comparison that args select. If they ask for help, it prints the help and returns [flag.ErrHelp].
func parse(args []string, stdout io.Writer) (comparison, error) {
	if len(args) == 0 {
		return nil, errors.New("missing command; use local, links, pool, chain or farm")
	}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.SetOutput(io.Discard) // main prints the error
	var c comparison
	var help string
	switch args[0] {
	case "local":
		c = new(local.Comparison)
		help = local.Help
	case "links":
		c = new(links.Comparison)
		help = links.Help
	case "pool":
		c = new(pool.Comparison)
		help = pool.Help
	case "chain":
		c = new(pool.ChainComparison)
		help = pool.ChainHelp
	case "farm":
		c = new(farm.Comparison)
		help = farm.Help
	case "help", "-h", "-help", "--help":
		fmt.Fprint(stdout, usage)
		return nil, flag.ErrHelp
	default:
		return nil, fmt.Errorf("unknown command %q; use local, links, pool, chain or farm", args[0])
	}
	err := c.Parse(flags, args[1:])
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(stdout, "Usage: bucket-compare %s [FLAGS]\n\n%s\nFlags:\n", args[0], help)
		flags.SetOutput(stdout)
		flags.PrintDefaults()
	}
	return c, err
}
