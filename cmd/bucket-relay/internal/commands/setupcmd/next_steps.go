package setupcmd

import (
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// accessSteps returns the command that gives a user access to the directories that belong to the node or to root.
func accessSteps(p setup.Plan) []nextStep {
	if p.Owner == nil {
		return nil
	}
	var dirs []string
	user := userdb.Operator()
	for _, s := range slices.Concat(p.InUse()) {
		if user != nil && mayWrite(user, s.Path) {
			continue
		}
		uid := perm.OwnerOf(s.Path).UID
		belongsToService := uid == p.Owner.UID && p.Owner.Name == service.User
		if uid == 0 || belongsToService {
			dirs = append(dirs, s.Path)
		}
	}
	if len(dirs) == 0 {
		return nil
	}
	dirs = append(dirs, p.ManagedParents()...) // the directories of later clusters inherit the access
	if user == nil {                           // root needs no access, and no other user is known
		return []nextStep{{"Only root and the node can add or remove files. To let in another user, see", "bucket-relay grant --help"}}
	}
	return []nextStep{{"Let a user add, read and remove files", grantCommand(user.Name, dirs...)}}
}

func mayWrite(user *userdb.User, dir string) bool {
	var denied error
	err := perm.As(user, func() { denied = perm.CheckWritable(dir) })
	return err == nil && denied == nil
}

// nextStep is a command that the operator should run next.
type nextStep struct {
	Purpose string `json:"purpose"`
	Command string `json:"command"`
}

// nextSteps returns the commands that remain, and the optional commands among them. s is nil unless the node has been started.
func nextSteps(p setup.Plan, r setup.Result, s *launch.Started) (steps, optional []nextStep) {
	sudo := ""
	kill := message.BySystem("kill ", "taskkill /f /pid ")
	address := ""
	if p.Owner != nil || userdb.StartedBySudo() {
		sudo = "sudo "
		kill = "sudo kill "
	}
	if p.DataDir != "" && !config.IsWindowsService(p.ConfigFile) {
		sudo += message.BySystem("BUCKET_RELAY_DATA_DIR="+config.ShellWord(p.DataDir)+" ", `set "BUCKET_RELAY_DATA_DIR=`+p.DataDir+`" && `)
	}
	if local := setup.LocalAddress(r.Config.HTTP); local != cli.DefaultAddr { // a renewal has no flag for it
		if !p.IsMember() {
			local = "http://" + local // the command would use https if it found the token of a member on this machine
		}
		address = " --addr " + config.ShellWord(local)
	}
	if p.Existing == setup.Renew {
		if r.Succession.IsNewNode() {
			return []nextStep{restartStep("The new network needs a restart", p, r)}, nil
		}
		if r.Succession.IsRenamed {
			return []nextStep{restartStep("The new name needs a restart", p, r)}, nil
		}
		return []nextStep{{"Make the running node use the new token", sudo + "bucket-relay reload" + address}}, nil
	}
	steps = accessSteps(p)
	switch {
	case s == nil:
		steps = append(steps, nextStep{"Start the node", startCommand(p, r)},
			nextStep{"Check that it is ready", sudo + "bucket-relay status" + address})
	case s.PID != 0:
		steps = append(steps, nextStep{"Stop the node", fmt.Sprint(kill, s.PID)},
			nextStep{"It does not start at boot. Start it again with", processCommand(p, r)})
		if service.IsBuiltIn {
			steps = append(steps, nextStep{"For a service instead, stop the node, and join " + service.AsAdmin + " without --config", "bucket-relay join FILE --start"})
		}
	}
	if s != nil && s.WaitsFor != "" { // the page needs a leader for its login
		return append(steps, nextStep{"See which members have arrived", sudo + "bucket-relay members" + address}), nil
	}
	if s != nil && p.IsMember() {
		steps = append(steps, nextStep{"Get a link that opens the page logged in", sudo + "bucket-relay page" + address})
	}
	if !p.IsMember() || len(p.Seeds) > 0 {
		if s != nil {
			steps = append(steps, nextStep{"See what has arrived, and what has not", sudo + "bucket-relay status" + address})
		}
		return steps, optional
	}
	member := nextStep{"Invite each further member", sudo + "bucket-relay invite NAME --member" + address + configArgument(p)}
	if purpose, flags := firstInvitation(p, r.Config); flags != "" {
		steps = append(steps, nextStep{purpose, sudo + "bucket-relay invite NAME " + flags + address + " > NAME.invite"})
		optional = append(optional, member)
	}
	return append(steps, member), optional
}

// firstInvitation returns the flags that invite the other end of a plan's first directory, or "" if it has no directory.
func firstInvitation(p setup.Plan, cfg config.Config) (purpose, flags string) {
	results := resultsCluster(cfg)
	switch sources := slices.Concat(p.Outboxes(), p.CopyDirs); {
	case len(sources) > 0 && results != "" && results != sources[0].Cluster:
		purpose = "Invite the workers that process these files"
		flags = "--work " + config.ShellWord(sources[0].Cluster) + " --send " + config.ShellWord(results)
	case len(p.Collect) > 0:
		purpose = "Invite a machine that sends files here"
		flags = "--send " + config.ShellWord(p.Collect[0])
		if p.Local.Collect.Subdirectories(p.Inboxes()[0], p.Subdirectories) { // the default is no reason to empty an outbox's subdirectories
			flags += " --subdirectories"
		}
		if p.Local.Collect.HasTree(p.Inboxes()[0]) {
			purpose += "; it then joins with --copy " + p.Collect[0] + "=DIRECTORY,tree"
		}
	case len(sources) > 0:
		purpose = "Invite a machine that receives these files"
		flags = "--collect " + config.ShellWord(sources[0].Cluster)
	}
	return purpose, flags
}

// resultsCluster returns the cluster of the first inbox that is probably for results, or "". A node that copies only some
// files of a library, and receives others, is taken for the centre of a farm.
func resultsCluster(cfg config.Config) string {
	selectsJobs := slices.ContainsFunc(cfg.Uploaders, func(u config.Uploader) bool { return u.Copy != "" && len(u.Match) > 0 })
	for _, col := range cfg.Collectors {
		if col.Results || (selectsJobs && !col.Worker) {
			return string(col.Cluster)
		}
	}
	return ""
}

// awaitsFirstInvitation reports whether files wait because the network is new, so that no other machine can have an inbox
// for them yet. The next steps say what to do.
func awaitsFirstInvitation(p setup.Plan, c spool.Condition) bool {
	isNewNetwork := p.IsMember() && len(p.Seeds) == 0 && p.Existing != setup.Renew
	lacksInbox := func(s setup.Spool) bool { return !slices.Contains(p.Collect, s.Cluster) }
	return isNewNetwork && c.Code == spool.CodeUnclaimed && slices.ContainsFunc(slices.Concat(p.Outboxes(), p.CopyDirs), lacksInbox)
}

// restartStep returns the restart after a renewal for which a reload is not enough.
func restartStep(purpose string, p setup.Plan, r setup.Result) nextStep {
	switch {
	case config.IsWindowsService(p.ConfigFile):
		return nextStep{purpose + ". Stop the service, and then run", service.StartCommand}
	case p.DropIn == "":
		return nextStep{purpose + ". Stop the node, and then run", processCommand(p, r)}
	}
	return nextStep{purpose, "sudo systemctl restart bucket-relay"}
}

// startCommand returns the command that starts the node, as the service if it can.
func startCommand(p setup.Plan, r setup.Result) string {
	switch {
	case config.IsWindowsService(p.ConfigFile):
		return "bucket-relay service install"
	case p.DropIn == "":
		return processCommand(p, r)
	case len(r.Backups) > 0 || r.Succession.IsNewNode() || slices.Contains(r.Written, p.DropIn):
		return "sudo systemctl enable bucket-relay && sudo systemctl restart bucket-relay" // enable reloads the unit
	}
	return "sudo systemctl enable --now bucket-relay"
}

// processCommand returns the command that runs the node without systemd.
func processCommand(p setup.Plan, r setup.Result) string {
	command := "bucket-relay start --config " + config.ShellWord(p.ConfigFile)
	if p.Owner == nil && userdb.StartedBySudo() {
		return "sudo " + command
	}
	if p.Owner == nil {
		return command
	}
	if p.DataDir == "" { // the default depends on the user
		command += " --data-dir " + config.ShellWord(p.ProcessDataDir(r))
	}
	return "sudo -u " + config.ShellWord(p.Owner.Name) + " " + command
}

func configArgument(p setup.Plan) string {
	if p.ConfigFile == setup.ServiceConfig {
		return ""
	}
	return " --config " + config.ShellWord(p.ConfigFile)
}
