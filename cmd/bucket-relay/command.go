package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// A command that queries a node consists of one value and one function:
//
//	func newClusters() *cobra.Command {
//		return nodeCommand(&cobra.Command{
//			Use: "clusters", Short: "List the clusters", Long: …, Example: …,
//		}, func(ctx context.Context, c *call) error {
//			table, err := c.node.Clusters(ctx, 0, 0)
//			return show(c, table, err, printTable)
//		})
//	}
//
// Add the command's own flags first: force := cmd.Flags().Bool("force", false, …). A command without
// Args takes no arguments. Register the command in newRoot or in its parent command.

const (
	addrVar     = "BUCKET_RELAY_ADDR"
	addrDefault = "127.0.0.1:10088"
)

// call is one run of a command.
type call struct {
	cmd    *cobra.Command
	args   []string
	json   bool            // --json was given
	node   *httpapi.Client // nil for a local command
	stdin  io.Reader
	stdout io.Writer // results only
	stderr io.Writer
}

// localCommand sets up a command that needs no node, and adds --json. The first interrupt cancels
// the command's context, and a second one terminates the process.
func localCommand(cmd *cobra.Command, run func(context.Context, *call) error) *cobra.Command {
	asJSON := cmd.Flags().Bool("json", false, "print the output as JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
		defer stop()
		context.AfterFunc(ctx, stop) // restore the default handling of interrupts
		return run(ctx, &call{
			cmd: cmd, args: args, json: *asJSON, stdin: cmd.InOrStdin(), stdout: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr(),
		})
	}
	return cmd
}

// nodeCommand sets up a command that queries a running node, and adds --addr, --proxy and --json.
func nodeCommand(cmd *cobra.Command, run func(context.Context, *call) error) *cobra.Command {
	addr := cmd.Flags().String("addr", cmp.Or(os.Getenv(addrVar), addrDefault), "address of the node: host, host:port or URL ($"+addrVar+")")
	noCompletion(cmd, "addr")
	addProxyFlag(cmd)
	return localCommand(cmd, func(ctx context.Context, c *call) (err error) {
		if c.node, err = connect(cmd, *addr); err != nil {
			return badUsage(err)
		}
		defer c.node.Close()
		return run(ctx, c)
	})
}

// parentCommand sets up a command that only groups subcommands.
func parentCommand(cmd *cobra.Command, others ...*cobra.Command) *cobra.Command {
	cmd.RunE = helpOrUnknown
	cmd.AddCommand(others...)
	return cmd
}

// show returns err if it is not nil. Otherwise it prints the document: as JSON with --json, or else
// by calling the function "print".
func show[T any](c *call, document T, err error, print func(io.Writer, T)) error {
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(document)
	}
	print(c.stdout, document)
	return nil
}

// printOr prints a table, or the given text if the table has no rows.
func printOr(w io.Writer, t *console.Table, empty string) {
	if t.Empty() {
		fmt.Fprintln(w, empty)
		return
	}
	t.Print(w)
}

// done reports a completed action. It prints the argument "sentence", with the argument "name" in
// place of %s. With --json, it prints the object {key: name} instead.
func (c *call) done(key, name, sentence string) error {
	if c.json {
		return c.printJSON(map[string]string{key: name})
	}
	// Printf is not used, because the sentence may include other names that contain a %.
	fmt.Fprintln(c.stdout, strings.Replace(sentence, "%s", name, 1))
	return nil
}

// printJSON prints a document as indented JSON.
func (c *call) printJSON(document any) error {
	enc := json.NewEncoder(c.stdout)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(document)
}

// failUnless returns errShown if err is nil and ok is false, and otherwise err. It is for commands
// whose exit code reports a state that they have already printed.
func failUnless(ok bool, err error) error {
	if err == nil && !ok {
		return errShown
	}
	return err
}
