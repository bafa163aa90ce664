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
		Short: "Close a network to strangers with one key",
		Long: `One key file closes a network: whoever has it is a member, and what members say to
each other is encrypted. Everybody else needs a token, which 'bucket-relay token new' makes.

  1. Make the key, once:                    bucket-relay key new > network.key
  2. Copy it to all nodes, mode 0600, and write into their configurations:
       network: { key_file: /etc/bucket-relay/network.key }
  3. Restart one node after the other. Where the network was open, 'insecure: true' stays
     until all nodes have the key; then remove it and reload.

To replace a key, add a line with a new one to each file and reload (SIGHUP), in any order;
when 'bucket-relay key status' says so, remove the old line likewise.`,
	}, newKeyNew(), newKeyStatus(), newKeyCA())
}

func newKeyStatus() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "status",
		Short: "Say which nodes have which network key",
		Long: `Say which nodes have which network key, by the keys' public names, the newest first, and
what to do next while a key is being introduced or replaced. The exit code is 1 until all
nodes have one and the same.`,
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
	var there []httpapi.Member
	for _, m := range all.Members {
		// A stopped raft server will return and must then be accepted.
		if m.State != "left" || m.Role == httpapi.RoleVoter || m.Role == httpapi.RoleNonvoter {
			there = append(there, m)
		}
	}
	at := map[string]int{}
	for _, m := range there {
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
		for _, m := range there {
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
		s.Next = "the network has no key; see 'bucket-relay key --help'"
	case s.Settled:
		s.Next = "nothing: all nodes have this key alone"
	case complete == 0:
		s.Next = "give a key to those that lack it, and reload or restart them"
	case complete == len(s.Keys):
		s.Next = "remove the old line from each key file, and reload"
	default:
		s.Next = "add the new key where it is missing, or remove the old one where it still is, and reload"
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
		Short: "Make a network key",
		Long: `Print a new network key. Whoever has it can read and change everything, so it belongs
into a file that only the node's user may read.`,
		Example: `  (umask 077; bucket-relay key new > network.key)`,
	}, func(_ context.Context, c *call) error {
		key := keyring.NewKey(time.Now())
		if c.json {
			return c.printJSON(map[string]string{"key": key.Secret(), "id": key.ID().String()})
		}
		fmt.Fprintf(c.stderr, "%s: copy it to all nodes, mode 0600, and name it in network.key_file\n", key.ID())
		fmt.Fprintln(c.stdout, key.Secret())
		return nil
	})
}

func newKeyCA() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "ca",
		Short: "Print the certificate that curl and others know the nodes by",
		Long: `Print the certificate of the network, in PEM, for programs that are to know its nodes from
strangers: curl --cacert, or the trusted authorities of a browser. It is no secret. It stays the
same as long as the network key does; while there are two keys there are two certificates.

Run it on a node's machine, or with a token: then it is sure whose certificate it is.`,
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
