package sitecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup/restore"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

func newSitesAdopt() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "adopt [--snapshot FILE] [--yes]",
		Short: "Continue with the sites of a lost member",
		Long: `Let this member take over the sites of the lost member that it replaces. It needs
the same network key and address, and that network must have no member left.
Without --yes, the command only lists the sites. If a site connects later,
'bucket-relay status' names it, and you repeat the command.

Without --snapshot, a revoked site has access again unless you name it in
--revoke, and an inbox misses the files that are sent before it has registered.

After a restore or a recovery, the command accepts the devices that were invited
later, and each later 'sites set' that a site's token proves. To overrule such a
change, name its cluster or option in 'sites set'.`,
		Example: `  sudo bucket-relay sites adopt
  sudo bucket-relay sites adopt --snapshot network.snap --yes
  sudo bucket-relay sites adopt --revoke a --yes`,
	}
	var req httpapi.SiteAdoption
	file := cmd.Flags().String("snapshot", "", "restore this snapshot `FILE` of the lost network")
	cmd.Flags().StringVar(&req.Network, "network", "", "the `ID` of the lost network, if no site states it")
	cmd.Flags().StringSliceVar(&req.Revoke, "revoke", nil, "revoke this `SITE` or token id instead of adopting it (repeatable)")
	cmd.Flags().BoolVar(&req.Force, "force", false, "continue even if other sites would reject this member afterwards")
	yes := cmd.Flags().Bool("yes", false, "perform the adoption instead of a dry run")
	cli.CompleteFlag(cmd, "snapshot", cli.AnyFiles)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) (err error) {
		var snap []byte
		var saved offline.SnapshotInfo
		if *file != "" {
			if req.Network != "" {
				return cli.Usage(errors.New("give either --snapshot or --network"))
			}
			if snap, saved, err = restore.ReadSnapshot(c, *file); err != nil {
				return err
			}
			req.Network = saved.NetworkID
		}
		req.DryRun = true // also checks the request before a snapshot changes anything
		result, err := c.Node.AdoptSites(ctx, req)
		if err != nil {
			return err
		}
		if snap != nil && !changesNetwork(result) { // a restore would undo all later changes
			return fmt.Errorf("this member already belongs to the network of %s, so nothing was changed; "+
				"omit --snapshot to adopt further sites, or run %s to return to the snapshot's state", *file, c.Suggest("snapshot", "restore", *file))
		}
		if *yes {
			result, err = restore.AdoptSites(ctx, c.Node, restore.WithoutRevoked(req, result, saved), snap, result.Forms)
		}
		if err := cli.Show(c, result, err, func(w io.Writer, result httpapi.AdoptedSites) { printAdoption(c, w, result, saved) }); err != nil {
			return err
		}
		if !*yes && (changesNetwork(result) || len(result.Sites)+len(result.Rights) > 0) {
			return cli.Usage(errors.New("nothing was changed; add --yes to confirm"))
		}
		return nil
	})
}

// printAdoption prints the result. saved is zero without a snapshot.
func printAdoption(c *cli.Call, w io.Writer, result httpapi.AdoptedSites, saved offline.SnapshotInfo) {
	t := console.NewTable("SITE", "TOKEN", "ADDRESS", "SCOPES", "ACTION")
	for _, s := range result.Sites {
		action := "adopt"
		if s.Revoked || restore.IsRevokedIn(saved, s.Token) {
			action = "revoke"
		}
		if len(s.Supersedes) > 0 {
			action += ", and revoke its former device (" + strings.Join(s.Supersedes, ", ") + ")"
		}
		t.Add(s.Name, s.Token, s.Address, strings.Join(s.Scopes, " "), action)
	}
	if !t.Empty() {
		t.Print(w)
	}
	for _, s := range result.Sites {
		for _, id := range s.Rivals {
			fmt.Fprintf(w, "an earlier device of %s is in contact too, and keeps the site's inboxes; if it was replaced, run %s\n",
				console.Printable(s.Name), c.Suggest("token", "revoke", id))
		}
	}
	printAdoptedRights(c, w, result)
	switch network := console.Printable(result.Network); {
	case result.Forms && result.Replaces == "" && (!result.DryRun || network == ""):
		printNewNetwork(w, result)
	case !changesNetwork(result) && t.Empty() && len(result.Rights) == 0:
		fmt.Fprintln(w, "no site waits for an adoption")
	case !changesNetwork(result) && t.Empty():
	case !changesNetwork(result) && !result.DryRun:
		fmt.Fprintln(w, "the tokens of these sites are recorded")
	case !changesNetwork(result):
	case result.DryRun:
		fmt.Fprintf(w, "this member would continue network %s; that network must have no other member\n", network)
	default:
		fmt.Fprintf(w, "this member continues network %s; its sites reconnect by themselves\n", network)
	}
	switch {
	case !changesNetwork(result):
	case saved.NetworkID != "":
		fmt.Fprintln(w, "a device that is newer than the snapshot takes over from the site's former device, whose token is revoked")
		fmt.Fprintln(w, "repeat each 'sites revoke' that is newer than the snapshot")
		fmt.Fprintln(w, "if the network has sites, files of mode all wait about a minute for them, and then until all are adopted")
		fmt.Fprintln(w, "a site with newer rights keeps them; after it has reconnected, "+c.Suggest("sites", "adopt")+" lists them")
	default:
		fmt.Fprintln(w, "without a snapshot, earlier revocations are lost: revoke each stolen or replaced device again")
		fmt.Fprintln(w, "a site's inbox misses the files that are sent before "+c.Suggest("collectors")+" lists it")
	}
	printPaused(c, w, result.Paused)
}

// printAdoptedRights prints the changes of rights that the tokens of sites prove.
func printAdoptedRights(c *cli.Call, w io.Writer, result httpapi.AdoptedSites) {
	if len(result.Rights) == 0 {
		return
	}
	t := console.NewTable("SITE", "TOKEN", "ADDRESS", "CHANGE")
	for _, s := range result.Rights {
		t.Add(s.Name, s.Token, s.Address, describeSiteChange(httpapi.SiteChanged{Changed: true, Before: s.Before, After: s.After}))
	}
	t.Print(w)
	if result.DryRun {
		fmt.Fprintln(w, "the sites' tokens have these changes, and the network has lost them; to overrule one, name it in "+c.Suggest("sites", "set")+" first")
	} else {
		fmt.Fprintln(w, "the network has these changes again")
	}
}

// changesNetwork reports whether an adoption gives the member a network that it did not have.
func changesNetwork(result httpapi.AdoptedSites) bool { return result.Replaces != "" || result.Forms }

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
