package cli

import (
	"io"

	"github.com/spf13/cobra"
)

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
