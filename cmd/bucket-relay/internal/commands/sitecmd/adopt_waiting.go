package sitecmd

import (
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// printNewNetwork describes an adoption on a waiting member that has learned no network id.
func printNewNetwork(w io.Writer, result httpapi.AdoptedSites) {
	if !result.DryRun {
		fmt.Fprintf(w, "this member has formed the new network %s; if sites of its former network contact it, repeat the command\n", console.Printable(result.Network))
		return
	}
	fmt.Fprintln(w, "this member would form a new network, because no site has stated its network; a former network must have no other member")
	fmt.Fprintln(w, "to continue a former network, wait for its sites, or give --snapshot or --network")
}

// printPaused says how to resume the outboxes that an adoption has paused.
func printPaused(c *cli.Call, w io.Writer, outboxes []string) {
	if len(outboxes) == 0 {
		return
	}
	fmt.Fprintf(w, "the outboxes are paused, so that no inbox misses their files; when %s lists every inbox, run:\n", c.Suggest("collectors"))
	for _, name := range outboxes {
		fmt.Fprintf(w, "  %s\n", c.Suggest("resume", httpapi.PauseOutbox, name))
	}
}
