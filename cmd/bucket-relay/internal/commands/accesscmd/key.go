package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// NewKey returns the command key.
func NewKey() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "key",
		Short: "Secure a network with a network key",
		Long: `A network key secures a network. Only nodes that have it can be members. Sites,
scripts and people need a token instead; see 'bucket-relay token --help'.

'bucket-relay init' creates a network key. To add one to a network without it:

  1. Run: (umask 077; bucket-relay key new > network.key)
  2. Copy the file to every member with mode 0600, and set network.key_file.
  3. Restart the nodes one at a time, and keep 'insecure: true' until all have
     restarted. Then remove that setting and reload.

To replace the network key:

  1. Generate a new network key, and give it to 'key add' on every member.
  2. Run 'key carry' for the sites. Replace the tokens that 'key status' lists.
  3. Run 'key remove' on every member, and then 'backup save'.`,
	}, newKeyNew(), newKeyAdd(), newKeyStatus(), newKeyCarry(), newKeyRemove(), newKeyCA())
}

func newKeyStatus() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "status",
		Short: "Show which nodes have which network key",
		Long: `List the network keys, and the sites and tokens that still depend on an old one.
The last line shows the next step. The exit code is 1 until all members have the
same single network key.`,
		Example: `  sudo bucket-relay key status`,
	}, func(ctx context.Context, c *cli.Call) error {
		members, err := c.Node.Members(ctx)
		if err != nil {
			return err
		}
		dependents, err := c.Node.KeyDependents(ctx)
		status := assess.KeyStatusOf(members, dependents)
		mayLackKey := errors.Is(err, httpapi.ErrNotFound) && (len(status.Plain) > 0 || len(status.Keys) == 0)
		if err != nil && !mayLackKey { // a member without a network key has no such list
			return err
		}
		return cli.FailUnless(status.Settled, cli.Show(c, status, nil, func(w io.Writer, s assess.KeyStatus) { printKeyStatus(c, w, s) }))
	})
}

func printKeyStatus(c *cli.Call, w io.Writer, s assess.KeyStatus) {
	for _, k := range s.Keys {
		fmt.Fprintf(w, "%s  %d of %s", k.ID, len(k.Nodes), console.Count(len(k.Nodes)+len(k.Missing)+len(s.Unknown), "node", "nodes"))
		if len(k.Missing) > 0 {
			fmt.Fprintf(w, "; missing: %s", console.Printable(strings.Join(k.Missing, ", ")))
		}
		fmt.Fprintln(w)
	}
	if len(s.Unknown) > 0 {
		fmt.Fprintf(w, "not heard from since this node started: %s\n", console.Printable(strings.Join(s.Unknown, ", ")))
	}
	if len(s.Plain) > 0 {
		fmt.Fprintf(w, "without a key: %s\n", console.Printable(strings.Join(s.Plain, ", ")))
	}
	if len(s.Sites)+len(s.Tokens) > 0 || s.TokensError != "" {
		fmt.Fprintln(w, "these depend on an old network key:")
		view.PrintDependents(c, w, s.KeyDependents)
	}
	fmt.Fprintln(w, "next:", s.Next)
}

func newKeyNew() *cobra.Command {
	return cli.LocalCommand(&cobra.Command{
		Use:   "new",
		Short: "Generate a network key",
		Long: `Generate a network key and print it. The network key gives full access to the
network, so store it in a file that only the node's user can read.`,
		Example: `  (umask 077; bucket-relay key new > network.key)`,
	}, func(_ context.Context, c *cli.Call) error {
		if err := c.ProtectOutput(); err != nil {
			return err
		}
		key := keyring.NewKey(time.Now())
		if c.JSON {
			return c.PrintJSON(map[string]string{"key": key.Secret(), "id": key.ID().String()})
		}
		fmt.Fprintf(c.Stderr, "%s: copy this network key to a file of mode 0600 on every member, and give that file to init with --key-file; "+
			"to replace a network key, run %s with it instead\n", key.ID(), cli.Suggest("key", "add", "FILE"))
		fmt.Fprintln(c.Stdout, key.Secret())
		return nil
	})
}

func newKeyCA() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "ca",
		Short: "Print the network's CA certificate",
		Long: `Print the network's CA certificate, with which curl and browsers verify the
nodes. It is not secret, and changes only with the network key. Run the command
on a node's machine or with a token, or it cannot verify the certificate.`,
		Example: `  sudo bucket-relay key ca > ca.pem
  curl --cacert ca.pem -u ":$(sudo bucket-relay token new --read)" https://b:10088/v1/status`,
	}, func(ctx context.Context, c *cli.Call) error {
		ca, err := c.Node.CA(ctx)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(map[string]string{"ca": string(ca)})
		}
		_, err = c.Stdout.Write(ca)
		return err
	})
}
