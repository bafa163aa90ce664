package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func newKey() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "key",
		Short: "Secure a network with a network key",
		Long: `A network key secures a network. Only nodes that have the network key can be
members, and the traffic between members is encrypted. Services, operators and
client nodes need a token instead; see 'bucket-relay token --help'.

To secure a network:

  1. Generate the network key once:
       (umask 077; bucket-relay key new > network.key)
  2. Copy the file to every member with mode 0600, and configure it:
       network: { key_file: /etc/bucket-relay/network.key }
  3. Restart the nodes one at a time. If the network was running without a
     network key, keep 'insecure: true' until every node has been restarted.
     Then remove that setting and reload.

To rotate the network key:

  1. Add a line with a new key to the file on every member, in any order, and
     run 'bucket-relay reload' on each.
  2. When 'bucket-relay key status' shows that all nodes have the new key,
     remove the old line from every file, and reload again.`,
	}, newKeyNew(), newKeyStatus(), newKeyCA())
}

func newKeyStatus() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "status",
		Short: "Show which nodes have which network key",
		Long: `List the network keys by their public ids, newest first, with the nodes that
lack them. While you introduce or rotate a network key, the last line shows the
next step. The exit code is 1 until all nodes have the same single key.`,
		Example: `  bucket-relay key status`,
	}, func(ctx context.Context, c *call) error {
		members, err := c.node.Members(ctx)
		status := keyStatusOf(members)
		return failUnless(status.Settled, show(c, status, err, printKeyStatus))
	})
}

// keyStatus describes which nodes have which network keys.
type keyStatus struct {
	Keys    []keyHolders `json:"keys"`            // the newest first
	Plain   []string     `json:"plain,omitempty"` // nodes without a network key
	Settled bool         `json:"settled"`         // all nodes have the same single network key
	Next    string       `json:"next"`            // the operator's next step
}

type keyHolders struct {
	ID      string   `json:"id"`
	Nodes   []string `json:"nodes"`
	Missing []string `json:"missing,omitempty"`
}

func keyStatusOf(all httpapi.Members) (s keyStatus) {
	var members []httpapi.Member
	for _, m := range all.Members {
		// A voter or nonvoter in the state "left" is only stopped. It will return and then needs a
		// network key that the others accept, so it still counts.
		if m.State != "left" || m.Role == httpapi.RoleVoter || m.Role == httpapi.RoleNonvoter {
			members = append(members, m)
		}
	}
	at := map[string]int{}
	for _, m := range members {
		if len(m.Keys) == 0 {
			s.Plain = append(s.Plain, m.Name)
		}
		for _, id := range m.Keys {
			if _, known := at[id]; !known {
				at[id] = len(s.Keys)
				s.Keys = append(s.Keys, keyHolders{ID: id})
			}
		}
	}
	complete := 0
	for i := range s.Keys {
		k := &s.Keys[i]
		for _, m := range members {
			if slices.Contains(m.Keys, k.ID) {
				k.Nodes = append(k.Nodes, m.Name)
			} else {
				k.Missing = append(k.Missing, m.Name)
			}
		}
		if len(k.Missing) == 0 {
			complete++
		}
	}
	s.Settled = len(s.Keys) == 1 && complete == 1
	switch {
	case len(s.Keys) == 0:
		s.Next = "the network has no network key; see 'bucket-relay key --help'"
	case s.Settled:
		s.Next = "nothing to do; all nodes have only this network key"
	case complete == 0:
		s.Next = "copy the network key to the nodes that lack it, and reload or restart them"
	case complete == len(s.Keys):
		s.Next = "remove the old line from each key file, and reload"
	default:
		s.Next = "add the new key to the nodes that lack it, or remove the old key from the nodes that still have it, and reload"
	}
	return s
}

func printKeyStatus(w io.Writer, s keyStatus) {
	for _, k := range s.Keys {
		fmt.Fprintf(w, "%s  %d of %s", k.ID, len(k.Nodes), console.Count(len(k.Nodes)+len(k.Missing), "node", "nodes"))
		if len(k.Missing) > 0 {
			fmt.Fprintf(w, "; missing: %s", console.Printable(strings.Join(k.Missing, ", ")))
		}
		fmt.Fprintln(w)
	}
	if len(s.Plain) > 0 {
		fmt.Fprintf(w, "without a key: %s\n", console.Printable(strings.Join(s.Plain, ", ")))
	}
	fmt.Fprintln(w, "next:", s.Next)
}

func newKeyNew() *cobra.Command {
	return localCommand(&cobra.Command{
		Use:   "new",
		Short: "Generate a network key",
		Long: `Generate a network key and print it. The network key gives full access to the
network, so store it in a file that only the node's user can read.`,
		Example: `  (umask 077; bucket-relay key new > network.key)`,
	}, func(_ context.Context, c *call) error {
		key := keyring.NewKey(time.Now())
		if c.json {
			return c.printJSON(map[string]string{"key": key.Secret(), "id": key.ID().String()})
		}
		fmt.Fprintf(c.stderr, "%s: copy this network key to a file of mode 0600 on every member, and set network.key_file to that file\n", key.ID())
		fmt.Fprintln(c.stdout, key.Secret())
		return nil
	})
}

func newKeyCA() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "ca",
		Short: "Print the network's CA certificate",
		Long: `Print the network's CA certificate in PEM format. Programs such as curl and
browsers use it to verify the nodes. The certificate is not secret. It changes
only with the network key, so there are two certificates during a key rotation.

Run the command on a node's machine or with a token. Otherwise it cannot verify
that the certificate belongs to your network.`,
		Example: `  bucket-relay key ca > ca.pem
  curl --cacert ca.pem -u ":$TOKEN" https://n1:10088/v1/status`,
	}, func(ctx context.Context, c *call) error {
		ca, err := c.node.CA(ctx)
		if err != nil {
			return err
		}
		if c.json {
			return c.printJSON(map[string]string{"ca": string(ca)})
		}
		_, err = c.stdout.Write(ca)
		return err
	})
}
