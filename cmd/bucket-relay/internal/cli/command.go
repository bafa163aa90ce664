package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The address of the node that commands query.
const (
	AddrVar     = "BUCKET_RELAY_ADDR"
	DefaultAddr = "127.0.0.1:10088"
)

// Call is one run of a command.
type Call struct {
	Cmd    *cobra.Command
	Args   []string
	JSON   bool            // --json was given
	Node   *httpapi.Client // nil for a local command
	Stdin  io.Reader
	Stdout io.Writer // results only
	Stderr io.Writer
}

// LocalCommand sets up a command that needs no node, and adds --json. The first interrupt cancels
// the command's context, and a second one terminates the process.
func LocalCommand(cmd *cobra.Command, run func(context.Context, *Call) error) *cobra.Command {
	asJSON := cmd.Flags().Bool("json", false, "print the output as JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
		defer stop()
		context.AfterFunc(ctx, stop) // restore the default handling of interrupts
		return run(ctx, &Call{
			Cmd:    cmd,
			Args:   args,
			JSON:   *asJSON,
			Stdin:  cmd.InOrStdin(),
			Stdout: cmd.OutOrStdout(),
			Stderr: cmd.ErrOrStderr(),
		})
	}
	return cmd
}

// NodeCommand sets up a command that queries a running node, and adds --addr, --proxy and --json.
func NodeCommand(cmd *cobra.Command, run func(context.Context, *Call) error) *cobra.Command {
	addNodeFlags(cmd)
	return LocalCommand(cmd, func(ctx context.Context, c *Call) (err error) {
		c.Node, err = connect(ctx, cmd, c.Stderr)
		if err != nil {
			return Usage(err)
		}
		defer c.Node.Close()
		c.nameNodeOnChange(ctx)
		return run(ctx, c)
	})
}

// ParentCommand sets up a command that only groups subcommands.
func ParentCommand(cmd *cobra.Command, others ...*cobra.Command) *cobra.Command {
	cmd.RunE = helpOrUnknown
	cmd.AddCommand(others...)
	return cmd
}

// Show returns err if it is not nil. Otherwise it prints the document: as JSON with --json, or else
// by calling the function "print".
func Show[T any](c *Call, document T, err error, print func(io.Writer, T)) error {
	switch {
	case err != nil:
		return err
	case c.JSON:
		return c.PrintJSON(document)
	}
	print(c.Stdout, document)
	return nil
}

// PrintOr prints a table, or the given text if the table has no rows.
func PrintOr(w io.Writer, t *console.Table, empty string) {
	if t.Empty() {
		fmt.Fprintln(w, empty)
		return
	}
	t.Print(w)
}

// Done reports a completed action. It prints the argument "sentence", with the argument "name" in
// place of %s. With --json, it prints the object {key: name} instead.
func (c *Call) Done(key, name, sentence string) error {
	if c.JSON {
		return c.PrintJSON(map[string]string{key: name})
	}
	// Printf is not used, because the sentence may include other names that contain a %.
	fmt.Fprintln(c.Stdout, strings.Replace(sentence, "%s", name, 1))
	return nil
}

// PrintJSON prints a document as indented JSON.
func (c *Call) PrintJSON(document any) error {
	enc := json.NewEncoder(c.Stdout)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(document)
}

// FailUnless returns ErrShown if err is nil and ok is false, and otherwise err. It is for commands
// whose exit code reports a state that they have already printed.
func FailUnless(ok bool, err error) error {
	if err == nil && !ok {
		return ErrShown
	}
	return err
}

// DoneWith is like Done. The sentence has the collector's name, and the JSON output has its id.
func (c *Call) DoneWith(key, id, label, sentence string) error {
	if c.JSON {
		label = id
	}
	return c.Done(key, label, sentence)
}

// HasOwnAction annotates a command that has both subcommands and an action of its own.
const HasOwnAction = "has_own_action"

// helpOrUnknown runs a command that only groups subcommands. Without arguments it shows the help.
// Otherwise it reports an unknown subcommand.
func helpOrUnknown(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	cmd.SuggestionsMinimumDistance = 2 // edit distance; cobra's field defaults to 0
	err := fmt.Errorf("unknown command %q", args[0])
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		err = fmt.Errorf("%w; did you mean %s?", err, strings.Join(near, " or "))
	}
	return Usage(err)
}

// VerboseFlag adds --verbose to a command, which then omits its details by default.
func VerboseFlag(cmd *cobra.Command, usage string) { cmd.Flags().Bool("verbose", false, usage) }

// IsVerbose reports whether the command prints its details. A command without [VerboseFlag] always does.
func (c *Call) IsVerbose() bool {
	if c.Cmd == nil {
		return true
	}
	isSet, err := c.Cmd.Flags().GetBool("verbose")
	return isSet || err != nil
}

// Details returns the writer for notes that need no action.
func (c *Call) Details() io.Writer {
	if c.IsVerbose() {
		return c.Stderr
	}
	return io.Discard
}
