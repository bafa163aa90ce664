package sitecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
)

// siteChange holds the flags of a command that changes sites. Such a command first requests a dry run. It
// prints that result for --dry-run. Otherwise it calls confirm, and then changes exactly the sites of the
// dry run, so that a site that has joined meanwhile is not affected.
type siteChange struct {
	dryRun, yes bool
}

func addSiteChangeFlags(cmd *cobra.Command) *siteChange {
	s := &siteChange{}
	cmd.Flags().BoolVar(&s.dryRun, "dry-run", false, "show what would change, and change nothing")
	cmd.Flags().BoolVar(&s.yes, "yes", false, "do not ask before changing several sites")
	return s
}

func (s *siteChange) needsConfirmation(sites []string) bool { return !s.yes && len(sites) > 1 }

// confirm asks on the terminal before several sites change, and returns an error unless the answer is yes.
// verb completes the sentence "This will VERB 3 sites", as in "revoke" or "change the rights of".
func (s *siteChange) confirm(ctx context.Context, c *cli.Call, verb string, sites []string) error {
	if !s.needsConfirmation(sites) {
		return nil
	}
	what := fmt.Sprintf("%s %d sites: %s", verb, len(sites), someSites(sites))
	answer, err := cli.Ask(ctx, c, "This will "+what+".\nContinue? [y/N] ")
	switch {
	case errors.Is(err, cli.ErrNoAnswer):
		return cli.Usage(fmt.Errorf("this would %s; add --yes to confirm, or --dry-run for details; nothing was changed", what))
	case err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes"):
		return errors.New("not confirmed; nothing was changed")
	}
	return err
}

// someSites joins as many names as a question can show, and counts the others.
func someSites(names []string) string {
	const most = 20
	text := console.Printable(strings.Join(names[:min(len(names), most)], ", "))
	if len(names) > most {
		text += fmt.Sprintf(" and %d more", len(names)-most)
	}
	return text
}
