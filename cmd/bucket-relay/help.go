package main

import (
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/accesscmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/backupcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/clustercmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/connectorcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/historycmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/membercmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/nodecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/queuecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/selftestcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sendcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/setupcmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/sitecmd"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/commands/statuscmd"
)

const rootHelp = `bucket-relay moves files from one service or site to the next, and processes
them on a pool of workers. It needs no broker, and with three nodes it has no
single point of failure.

Files leave a directory called an outbox, and arrive in one called an inbox.
A cluster is a named destination with one or more inboxes. Each machine runs a
node: the first is a member, and the machines that it invites are sites.

Most commands query a running node, by default the one on this machine.
The Linux package installs the manual in /usr/share/doc/bucket-relay/manual.`

const rootExample = `  # Move every file from /srv/A on machine a to /srv/B on machine b:
  b$ sudo bucket-relay init --collect files=/srv/B --start
  b$ sudo bucket-relay invite a --send files > a.invite
  a$ sudo bucket-relay join a.invite --send files=/srv/A --start

  # Convert a library of videos on any number of machines:
  nas$ sudo bucket-relay init --copy "videos=/srv/films,match=*.mkv" --collect done=/srv/mp4 --start
  nas$ sudo bucket-relay invite farm --work videos --send done > farm.invite
  any$ bucket-relay work farm.invite -- ffmpeg -i "{}" "{result}.mp4"`

// commandGroup is a section of the help.
type commandGroup struct {
	title    string
	isBrief  bool // the help lists only the names
	commands []*cobra.Command
}

// programGroup is the title of the group that also has the commands that cobra adds.
const programGroup = "This program:"

// commandGroups returns the commands in the order of the help, which is the order in which a new user needs them.
func commandGroups(version string) []commandGroup {
	return []commandGroup{
		{
			title: "Set up machines:",
			commands: []*cobra.Command{
				setupcmd.NewInit(), setupcmd.NewInvite(), setupcmd.NewJoin(), setupcmd.NewAdd(), setupcmd.NewClose(), setupcmd.NewService(),
			},
		},
		{
			title: "See what is happening:",
			commands: []*cobra.Command{
				statuscmd.NewStatus(), membercmd.NewHealth(), historycmd.NewTrace(),
			},
		},
		{
			title: "Work with files:",
			commands: []*cobra.Command{
				statuscmd.NewWait(), sendcmd.NewSend(), connectorcmd.NewEach(), connectorcmd.NewWork(version), connectorcmd.NewFetch(),
			},
		},
		{
			title:   "See more detail:",
			isBrief: true,
			commands: []*cobra.Command{
				statuscmd.NewPage(), queuecmd.NewJobs(), statuscmd.NewSpools(), sitecmd.NewSites(), historycmd.NewHistory(),
			},
		},
		{
			title:   "Control deliveries:",
			isBrief: true,
			commands: []*cobra.Command{
				queuecmd.NewDead(), queuecmd.NewQueue(), queuecmd.NewResend(), queuecmd.NewPause(), queuecmd.NewResume(),
			},
		},
		{
			title:   "Configure and run a node:",
			isBrief: true,
			commands: []*cobra.Command{
				nodecmd.NewCheck(), nodecmd.NewReload(), nodecmd.NewStart(version), setupcmd.NewGrant(), nodecmd.NewConfirm(),
				nodecmd.NewRoute(), nodecmd.NewNotify(), selftestcmd.NewSelftest(version),
			},
		},
		{
			title:   "Manage the network:",
			isBrief: true,
			commands: []*cobra.Command{
				clustercmd.NewClusters(), clustercmd.NewCollectors(), membercmd.NewMembers(), accesscmd.NewToken(), accesscmd.NewKey(),
				clustercmd.NewDrain(), membercmd.NewLeave(), membercmd.NewRemove(), backupcmd.NewBackup(),
			},
		},
		{
			title:   "Rarely needed:",
			isBrief: true,
			commands: []*cobra.Command{
				connectorcmd.NewBucket(), membercmd.NewSnapshot(), membercmd.NewLeader(), membercmd.NewRecover(), membercmd.NewRejoin(),
				nodecmd.NewImport(), nodecmd.NewBench(version),
			},
		},
		{title: programGroup, isBrief: true, commands: []*cobra.Command{newVersion()}},
	}
}

// addGroups adds the commands of the groups to root.
func addGroups(root *cobra.Command, groups []commandGroup) {
	for _, group := range groups {
		id := group.title
		if group.isBrief {
			id = briefPrefix + id
		}
		root.AddGroup(&cobra.Group{ID: id, Title: group.title})
		for _, cmd := range group.commands {
			cmd.GroupID = id
			root.AddCommand(cmd)
		}
	}
	root.SetHelpCommandGroupID(briefPrefix + programGroup)
	root.SetCompletionCommandGroupID(briefPrefix + programGroup)
}

// briefPrefix begins the id of a brief group, because cobra's groups have no annotations.
const briefPrefix = "brief "

// briefList returns the names of a brief group's commands, or "" for any other group.
func briefList(group *cobra.Group, commands []*cobra.Command) string {
	if !strings.HasPrefix(group.ID, briefPrefix) {
		return ""
	}
	var names []string
	for _, cmd := range commands {
		if cmd.GroupID == group.ID && !cmd.Hidden {
			names = append(names, cmd.Name())
		}
	}
	return strings.Join(names, ", ")
}

// configureHelp changes the settings that cobra keeps for the whole process.
var configureHelp = sync.OnceFunc(func() {
	cobra.EnableCommandSorting = false
	cobra.AddTemplateFunc("flagUsages", cli.FlagUsages)
	cobra.AddTemplateFunc("briefList", briefList)
})
