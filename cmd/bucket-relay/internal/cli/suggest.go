package cli

import (
	"os"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// CommandLine returns a command of this program that the operator can paste into the same shell. If the running
// command has sudo, so has the result, with the variables that select the node and the token.
func CommandLine(args ...string) string {
	var words []string
	if userdb.StartedBySudo() {
		words = append(words, "sudo")
		// sudo does not inherit them
		for _, name := range []string{AddrVar, credentials.TokenVar, "BUCKET_RELAY_DATA_DIR", "BUCKET_RELAY_CONFIG"} {
			if value := os.Getenv(name); value != "" {
				words = append(words, name+"="+config.ShellWord(value))
			}
		}
	}
	words = append(words, "bucket-relay")
	for _, arg := range args {
		words = append(words, config.ShellWord(arg))
	}
	return console.Printable(strings.Join(words, " "))
}

// Suggest is CommandLine in quotation marks, for use in a sentence. Prefer [Call.Suggest].
func Suggest(args ...string) string { return quoteCommand(CommandLine(args...)) }

// CommandLine is like the function [CommandLine], for a command that must reach the same node as this call.
func (c *Call) CommandLine(args ...string) string {
	for _, name := range []string{"addr", "proxy"} {
		// A value with @ may have a password.
		if f := c.Cmd.Flag(name); c.Node != nil && f != nil && f.Changed && !strings.Contains(f.Value.String(), "@") {
			args = append(slices.Clip(args), "--"+name, f.Value.String())
		}
	}
	return CommandLine(args...)
}

// Suggest is [Call.CommandLine] in quotation marks, for use in a sentence.
func (c *Call) Suggest(args ...string) string { return quoteCommand(c.CommandLine(args...)) }

func quoteCommand(line string) string {
	if strings.Contains(line, "'") {
		return "`" + line + "`"
	}
	return "'" + line + "'"
}

// SuggestForNode is like [Call.Suggest], for a command that must also select the same node and outbox as this call.
// The call must have the flags --node, --site and --outbox.
func (c *Call) SuggestForNode(args ...string) string {
	for _, name := range []string{"node", "site", "outbox"} {
		if flag := c.Cmd.Flag(name); flag.Changed {
			args = append(args, "--"+name, flag.Value.String())
		}
	}
	return c.Suggest(args...)
}
