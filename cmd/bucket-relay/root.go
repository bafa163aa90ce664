package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/setupcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/statuscmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
)

// streams are where a command reads and writes. Stdout carries results only.
type streams struct {
	in       io.Reader
	out, err io.Writer
}

// run executes one command line, prints any error, and returns the exit code. It escapes terminal
// control characters in everything that a command prints; see [console.Raw] for binary output.
func run(ctx context.Context, args []string, std streams) int {
	std.out = console.Escaping(std.out)
	std.err = console.Escaping(std.err)
	root := newRoot()
	if slices.ContainsFunc(args, setup.Contains) { // many errors would print the argument
		return cli.Report(std.err, root, cli.Usage(launch.ErrInvitationArgument))
	}
	root.SetArgs(args)
	root.SetIn(std.in)
	root.SetOut(std.out)
	root.SetErr(std.err)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}
	if statuscmd.IsCheck(cmd, args) {
		return statuscmd.ReportCheck(std.out, err)
	}
	return cli.Report(std.err, cmd, err)
}

// newRoot builds the whole tree of commands.
func newRoot() *cobra.Command {
	configureHelp()
	root := cli.ParentCommand(&cobra.Command{
		Use:           "bucket-relay",
		Short:         "Move files reliably between services and sites",
		Long:          rootHelp,
		Example:       rootExample,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.ArbitraryArgs, // so that helpOrUnknown sees them
	})
	addGroups(root, commandGroups(thisBuild().Version))
	root.AddCommand(newMan(), setupcmd.NewPrepare())
	checkArgs(root)
	if build := windowsBuild(); build != 0 {
		adaptToWindows(root, build)
	}
	root.Version = thisBuild().String() // adds --version
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.HiddenDefaultCmd = false
	root.SetUsageTemplate(strings.NewReplacer(
		"{{if .Runnable}}\n  {{.UseLine}}{{end}}{{if .HasAvailableSubCommands}}\n  {{.CommandPath}} [command]{{end}}",
		"\n  {{if .HasAvailableSubCommands}}{{if .Annotations."+cli.HasOwnAction+"}}{{.UseLine}}\n  {{end}}"+
			"{{.CommandPath}} COMMAND{{else}}{{.UseLine}}{{end}}",
		"{{.Title}}{{range $cmds}}", "{{.Title}}{{with briefList $group $cmds}}\n  {{.}}{{else}}{{range $cmds}}",
		"{{if not .AllChildCommandsHaveGroup}}", "{{end}}{{if not .AllChildCommandsHaveGroup}}",
		".LocalFlags.FlagUsages", "flagUsages .",
		"[command] --help", "COMMAND --help").Replace(root.UsageTemplate()))
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return cli.Usage(err) })
	return root
}

// checkArgs makes wrong arguments a usage error in cmd and its subcommands. A command with neither
// Args nor subcommands takes no arguments.
func checkArgs(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		checkArgs(c)
	}
	check := cmd.Args
	if check == nil {
		if cmd.HasSubCommands() {
			return // helpOrUnknown reports the error
		}
		check = cobra.NoArgs
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if err == nil || cli.IsUsage(err) {
			return err
		}
		if cmd.HasSubCommands() { // the argument was taken for a subcommand
			return cli.Usage(err)
		}
		_, takes, _ := strings.Cut(cmd.Use, " ")
		return cli.Usage(fmt.Errorf("got %s; usage: %s",
			console.Count(len(args), "argument", "arguments"), strings.TrimSpace(cmd.CommandPath()+" "+takes)))
	}
}
