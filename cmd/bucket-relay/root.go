package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/accesscmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/clustercmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/historycmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/membercmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/nodecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/queuecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sendcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/setupcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sidecarcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sitecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/statuscmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
)

// streams are where a command reads and writes. Stdout carries results only.
type streams struct {
	in       io.Reader
	out, err io.Writer
}

// The groups of commands in the help of the root.
const (
	groupNode    = "node"
	groupFiles   = "files"
	groupNetwork = "network"
)

// run executes one command line, prints any error, and returns the exit code. It escapes terminal
// control characters in everything that a command prints; see [console.Raw] for binary output.
func run(ctx context.Context, args []string, std streams) int {
	std.out, std.err = console.Escaping(std.out), console.Escaping(std.err)
	root := newRoot()
	if slices.ContainsFunc(args, setup.Contains) { // many errors would print the argument
		return cli.Report(std.err, root, cli.Usage(setupcmd.ErrInvitationArgument))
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
	root := cli.ParentCommand(&cobra.Command{
		Use:   "bucket-relay",
		Short: "Move files reliably between services",
		Long: `bucket-relay moves files from one service to the next without losing any.

A service writes a file to an outbox directory. An uploader matches the file's
name against routing rules, which select a cluster: a named group of collectors.
It sends the file to that cluster over HTTP. Each collector publishes the files
that it receives in an inbox directory, where the next service reads them.

A node is one 'bucket-relay start' process, with any number of uploaders and
collectors. The nodes of a network share a table of all clusters and collectors.
Most other commands query a running node, by default the one on this machine.`,
		Example: `  bucket-relay check --config relay.yaml   # validate a configuration
  bucket-relay start --config relay.yaml   # run a node
  bucket-relay spools                      # show its outboxes and inboxes
  bucket-relay trace order-17.json         # find a file`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.ArbitraryArgs, // so that helpOrUnknown sees them
	})
	version := thisBuild().Version
	for _, group := range []struct {
		id, title string
		commands  []*cobra.Command
	}{
		{groupNode, "Configure and run a node:", []*cobra.Command{setupcmd.NewInit(), setupcmd.NewJoin(), setupcmd.NewGrant(), nodecmd.NewStart(version), nodecmd.NewReload(), nodecmd.NewCheck(), nodecmd.NewRoute(), nodecmd.NewImport(), nodecmd.NewBench(version), nodecmd.NewNotify()}},
		{groupFiles, "Work with files:", []*cobra.Command{statuscmd.NewSpools(), historycmd.NewTrace(), historycmd.NewHistory(), queuecmd.NewResend(), queuecmd.NewQueue(), queuecmd.NewPause(), queuecmd.NewResume(), queuecmd.NewDead(), sendcmd.NewSend(), sidecarcmd.NewBucket(), sidecarcmd.NewEach(), sidecarcmd.NewFetch()}},
		{groupNetwork, "Manage the network:", []*cobra.Command{
			statuscmd.NewStatus(), statuscmd.NewPage(), membercmd.NewMembers(), sitecmd.NewSites(), membercmd.NewHealth(), clustercmd.NewClusters(), clustercmd.NewCollectors(),
			clustercmd.NewCluster(), clustercmd.NewDrain(), membercmd.NewLeader(), membercmd.NewLeave(), membercmd.NewRemove(), membercmd.NewSnapshot(), membercmd.NewRecover(), accesscmd.NewKey(), accesscmd.NewToken(), setupcmd.NewInvite(),
		}},
	} {
		root.AddGroup(&cobra.Group{ID: group.id, Title: group.title})
		for _, cmd := range group.commands {
			cmd.GroupID = group.id
			root.AddCommand(cmd)
		}
	}
	root.AddCommand(newVersion(), newMan())
	checkArgs(root)
	root.Version = thisBuild().String() // adds --version
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.HiddenDefaultCmd = false
	root.SetUsageTemplate(strings.NewReplacer(
		"{{if .Runnable}}\n  {{.UseLine}}{{end}}{{if .HasAvailableSubCommands}}\n  {{.CommandPath}} [command]{{end}}",
		"\n  {{if .HasAvailableSubCommands}}{{if .Annotations."+cli.HasOwnAction+"}}{{.UseLine}}\n  {{end}}"+
			"{{.CommandPath}} COMMAND{{else}}{{.UseLine}}{{end}}",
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
		return cli.Usage(fmt.Errorf("got %s; usage: %s", console.Count(len(args), "argument", "arguments"), strings.TrimSpace(cmd.CommandPath()+" "+takes)))
	}
}
