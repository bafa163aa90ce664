package main

import (
	"sync"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/accesscmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/backupcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/clustercmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/historycmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/membercmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/nodecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/queuecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/selftestcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sendcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/setupcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sidecarcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sitecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/statuscmd"
)

const rootHelp = `bucket-relay moves files from one service or site to the next without losing
any. It is for files that you would otherwise move with rsync and cron.

Files leave a directory called an outbox, and arrive in one called an inbox.
A cluster is a named destination with one or more inboxes. Each machine runs a
node: the first is a member, and the machines that it invites are sites.

Three commands show what is happening: status for this machine, health for the
network, and trace for one file.

Most commands query a running node, by default the one on this machine.`

const rootExample = `  # Move every file from /srv/A on machine a to /srv/B on machine b:
  b$ sudo bucket-relay init --collect files=/srv/B --start
  b$ sudo bucket-relay invite a --send files > a.invite
  a$ sudo bucket-relay join a.invite --send files=/srv/A --start

  # See this machine, the network and one file:
  a$ sudo bucket-relay status
  b$ sudo bucket-relay health
  b$ sudo bucket-relay trace hello.txt`

// commandGroup is a section of the help.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// commandGroups returns the commands in the order of the help, which is the order in which a new user needs them.
func commandGroups(version string) []commandGroup {
	return []commandGroup{
		{"Set up machines:", []*cobra.Command{
			setupcmd.NewInit(), setupcmd.NewInvite(), setupcmd.NewJoin(), setupcmd.NewAdd(), setupcmd.NewClose(),
			setupcmd.NewGrant(),
			nodecmd.NewConfirm(),
		}},
		{"See what is happening:", []*cobra.Command{
			statuscmd.NewStatus(), membercmd.NewHealth(), historycmd.NewTrace(),
		}},
		{"See more detail:", []*cobra.Command{
			statuscmd.NewSpools(), sitecmd.NewSites(), historycmd.NewHistory(), statuscmd.NewPage(),
		}},
		{"Work with files:", []*cobra.Command{
			statuscmd.NewWait(), sendcmd.NewSend(), sidecarcmd.NewEach(), sidecarcmd.NewFetch(), queuecmd.NewDead(),
			queuecmd.NewQueue(), queuecmd.NewResend(), queuecmd.NewPause(), queuecmd.NewResume(),
		}},
		{"Configure and run a node:", []*cobra.Command{
			nodecmd.NewCheck(), nodecmd.NewReload(), nodecmd.NewStart(version), nodecmd.NewRoute(),
			nodecmd.NewNotify(), selftestcmd.NewSelftest(version),
		}},
		{"Manage the network:", []*cobra.Command{
			clustercmd.NewClusters(), clustercmd.NewCollectors(), membercmd.NewMembers(),
			accesscmd.NewToken(), accesscmd.NewKey(), clustercmd.NewDrain(), membercmd.NewLeave(),
			membercmd.NewRemove(), backupcmd.NewBackup(), membercmd.NewSnapshot(),
		}},
		{"Rarely needed:", []*cobra.Command{
			sidecarcmd.NewBucket(), membercmd.NewLeader(), membercmd.NewRecover(), membercmd.NewRejoin(), nodecmd.NewImport(),
			nodecmd.NewBench(version),
		}},
	}
}

// configureHelp changes the settings that cobra keeps for the whole process.
var configureHelp = sync.OnceFunc(func() {
	cobra.EnableCommandSorting = false
	cobra.AddTemplateFunc("flagUsages", cli.FlagUsages)
})
