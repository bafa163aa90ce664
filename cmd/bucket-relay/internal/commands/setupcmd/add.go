package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
)

func addHelp() string {
	return `Add an outbox, an inbox or an alarm to this machine, or change one. The command
keeps whatever the flags do not name, and prints any command that the other end
needs. Without flags, it opens the directories that you have configured by hand.

An outbox MOVES its files. If it already has some, the command asks first. With
--copy, the files stay in place, and an inbox keeps the files that you delete or
rename. CLUSTER alone means its present directory. With another directory, --send
adds a second outbox, and --collect moves the inbox.

` + optionsHelp() + `

` + alarmsHelp()
}

// addFlags holds the flags of add.
type addFlags struct {
	*spoolFlags
	*changeFlags
	dir, archive, user string
	staging            string
	noArchive          bool
	readAll            func() *bool
	sites              []string
	alarms             alarmFlags
	mode               modeFlag
	modes              map[string]string // by cluster; set by addition
}

// NewAdd returns the command add.
func NewAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add [--send CLUSTER=DIRECTORY] [--collect CLUSTER=DIRECTORY]",
		Short: "Add an outbox, inbox or alarm to this machine, or change one",
		Long:  addHelp(),
		Example: `  sudo bucket-relay add --send replies=~/to-a --site a
  sudo bucket-relay add --copy prices=/srv/exports --site a
  sudo bucket-relay add --send files=/srv/A,rate=1MB/s`,
	}
	f := &addFlags{spoolFlags: addSpoolFlags(cmd).addCopyFlags(cmd), changeFlags: addChangeFlags(cmd)}
	flags := cmd.Flags()
	flags.StringVar(&f.dir, "dir", "", "parent of the outboxes and inboxes for which no directory is given (default: as for init or join)")
	flags.StringVar(&f.archive, "archive", "", "move delivered files from the outboxes of --send to this `directory` instead of deleting them")
	flags.BoolVar(&f.noArchive, "no-archive", false, "delete delivered files again; the archive keeps its files")
	flags.StringVar(&f.staging, "staging", "", "move the queued copies and the record of --copy to this empty `directory`, such as one on a larger disk")
	flags.StringVar(&f.user, "user", "", "run the service as this user, who can then read its token or network key")
	f.readAll = readAllFlag(cmd)
	f.mode.addTo(cmd)
	flags.StringArrayVar(&f.sites, "site", nil, "on a member, let the sites with this `name` or pattern collect from the clusters of --send and --copy, and send to those of --collect; can be repeated")
	flags.StringArrayVar(&f.alarms.notify, "notify", nil, "test a webhook and report problems to it, as `url[,option]...`; can be repeated")
	flags.StringArrayVar(&f.alarms.expect, "expect", nil, "on a member, report files that do not arrive, as `cluster,option...`; can be repeated")
	cli.CompleteFlag(cmd, "expect", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "dir", cli.Directories)
	cli.CompleteFlag(cmd, "archive", cli.Directories)
	cli.CompleteFlag(cmd, "staging", cli.Directories)
	cli.CompleteFlag(cmd, "site", cli.CompleteFromNode(lookup.CompleteSites))
	cli.NoCompletion(cmd, "user", "notify")
	return setupCommand(cmd, f.run)
}

func (f *addFlags) run(ctx context.Context, c *cli.Call) error {
	alarms, err := f.alarms.parse(ctx, c)
	if err != nil {
		return err
	}
	change, err := f.plan(ctx, c, alarms)
	if err != nil {
		return err
	}
	update, err := launch.PlanUpdate(ctx, change)
	if err != nil {
		return err
	}
	defer update.Close()
	rights, err := permitSites(ctx, update.Node, change, f.sites, true)
	if err != nil {
		return fmt.Errorf("--site: %w; nothing was changed", err)
	}
	consequences, err := consequencesOfAdd(c, change)
	if err != nil {
		return explainChange(err, nil)
	}
	f.noteResolvedLinks(c.Stderr)
	ofCopies, err := f.chooseForChange(ctx, c, change, f.yes || f.dryRun)
	if err != nil {
		return err
	}
	consequences = append(consequences, ofCopies...)
	if len(rights) > 1 {
		consequences = append(consequences, "The rights of these sites will change: "+strings.Join(rights, ", ")+".")
	}
	others := findOtherEnd(ctx, update.Node, change, f.sites) // a restarted node may not know the network yet
	if err := checkAddedWorkers(f.on, others.clusters, change.Next); err != nil {
		return err
	}
	warnOfOtherModes(c.Stderr, f.modes, others.clusters)
	next := append(others.allSteps(), f.alarms.stepsForMembers(ctx, update.Node, change, "add")...)
	noteUnknownClusters(ctx, c.Stderr, update.Node, change.Next, alarms.Expect)
	noteSwitchesLeftOn(c.Stderr, f.options, change.Next)
	noteTimes(c.Stderr, change.Config, change.Next, time.Now())
	noteDefaultArchives(c.Stderr, change.Config, change.Next)
	noteChangedLayouts(c.Stderr, change.Config, change.Next)
	printNewWarnings(c.Stderr, change.Config.OptionWarnings(), change.Next.OptionWarnings())
	printNewWarnings(c.Stderr, change.Config.SelectionWarnings(), change.Next.SelectionWarnings())
	var tested []testedWebhook
	if !f.dryRun {
		if tested, err = testWebhooks(ctx, change, alarms.Notify); err != nil {
			return err
		}
	}
	// A site gets the copied files that are found after it has its right, so the right must precede the first scan.
	var isPermitted bool
	out, err := f.apply(ctx, c, change, update, consequences, func() (err error) {
		if len(f.copy) == 0 || len(rights) == 0 {
			return nil
		}
		if rights, err = permitSites(ctx, update.Node, change, f.sites, false); err != nil {
			return fmt.Errorf("--site: %w; the configuration was not changed", err)
		}
		isPermitted = true
		return nil
	})
	if err != nil {
		if isPermitted {
			fmt.Fprintf(c.Stderr, "note: despite the error, these sites have their new rights: %s\n", strings.Join(rights, ", "))
		}
		return err
	}
	var rightsErr error
	if len(rights) > 0 && !f.dryRun && !isPermitted {
		if rights, err = permitSites(ctx, update.Node, change, f.sites, false); err != nil {
			rightsErr = fmt.Errorf("the rights of the sites were not changed: %w; repeat the command", err)
		}
	}
	out.flows.clusters = others.clusters
	out.Sites = append(out.Sites, rights...)
	out.Next = append(out.Next, next...)
	out.Tested = tested
	for _, o := range change.Outboxes {
		if !f.dryRun && !o.IsCopied && (o.IsNew || o.Subdirectories != o.HadSubdirectories) {
			node := reader{user: change.User(), isService: change.Unit != nil, readsAll: change.ReadsAll(), grants: out.Grants}
			noteUnreadable(c.Stderr, o.Path, o.Subdirectories, node)
		}
	}
	if (len(f.copy) > 0 || f.readAll() != nil) && !f.dryRun {
		warnOfUnreadableCopies(ctx, c.Stderr, change)
	}
	return cmp.Or(rightsErr, showChanged(c, out))
}

// plan returns the change that the flags ask for.
func (f *addFlags) plan(ctx context.Context, c *cli.Call, alarms setup.Alarms) (*setup.Change, error) {
	a, err := f.addition(c.Cmd.Flags().Changed("subdirectories"))
	if err != nil {
		return nil, cli.Usage(err)
	}
	node, err := f.inspect(ctx)
	if err != nil {
		return nil, err
	}
	if len(f.sites) > 0 && node.IsSite() {
		return nil, cli.Usage(errors.New("--site applies only on a member, and this machine is a site"))
	}
	a.Dir, err = setup.AbsolutePath(cmp.Or(f.dir, node.DefaultDir()))
	if err != nil {
		return nil, cli.Usage(fmt.Errorf("--dir: %w", err))
	}
	a.Alarms = alarms
	change, err := node.Add(a)
	if err != nil {
		return nil, explainRejected(err)
	}
	if f.user != "" {
		user, err := setup.LookupOwner(f.user)
		if err != nil {
			return nil, cli.Usage(fmt.Errorf("--user: %w", err))
		}
		if err := change.RunAs(user); err != nil {
			return nil, cli.Usage(fmt.Errorf("--user: %w", err))
		}
	}
	if on := f.readAll(); on != nil {
		if err := change.SetReadAll(*on); err != nil {
			return nil, explainReadAll(err)
		}
	}
	return change, nil
}

func (f *addFlags) addition(hasSubdirectories bool) (a setup.Addition, err error) {
	switch {
	case f.archive != "" && f.noArchive:
		return a, errors.New("--archive contradicts --no-archive")
	case (f.archive != "" || f.noArchive) && len(f.send) == 0:
		return a, errors.New("--archive and --no-archive need an outbox; add --send CLUSTER")
	case (hasSubdirectories || len(f.sites) > 0 || f.dir != "") && len(f.send)+len(f.copy)+len(f.collect) == 0:
		return a, errors.New("name the outbox or inbox with --send CLUSTER or --collect CLUSTER")
	case f.staging != "" && len(f.copy) != 1:
		return a, errors.New("--staging needs one copied directory; name it with --copy CLUSTER=DIRECTORY")
	case f.noArchive:
		a.Archive = new("")
	case f.archive != "":
		f.archive, err = setup.LocalDir(f.archive)
		if err != nil {
			return a, fmt.Errorf("--archive: %w", err)
		}
		a.Archive = &f.archive
	}
	if f.staging != "" {
		a.Staging, err = setup.LocalDir(f.staging)
		if err != nil {
			return a, fmt.Errorf("--staging: %w", err)
		}
	}
	if hasSubdirectories {
		a.Subdirectories = &f.subdirectories
	}
	inv := setup.Invitation{Name: "node"} // only the clusters and directories are used
	if err := f.addTo(&inv, setup.LocalDir); err != nil {
		return a, err
	}
	if len(inv.Send) < len(clustersOf(f.send)) || len(inv.Collect) < len(clustersOf(f.collect)) {
		return a, errors.New("an outbox or inbox needs the name of one cluster instead of *")
	}
	f.modes, err = f.mode.byCluster(inv)
	if err != nil {
		return a, err
	}
	a.Modes = f.modes
	a.Local = f.options
	a.On = f.on
	a.Off = f.off
	a.Send = withDirectories(inv.Send, inv.SendDirs)
	a.Collect = withDirectories(inv.Collect, inv.CollectDirs)
	a.Copy, err = f.newAndPresentCopies()
	return a, err
}

// newAndPresentCopies returns the directories of --copy, and an entry without a path for each other cluster of that flag.
func (f *addFlags) newAndPresentCopies() ([]setup.Spool, error) {
	named := *f.spoolFlags
	named.copy = slices.DeleteFunc(slices.Clone(f.copy), func(value string) bool { return !strings.ContainsAny(value, `=/\~*`) })
	if f.skipExisting && len(named.copy) < len(f.copy) {
		return nil, errors.New("--skip-existing needs --copy CLUSTER=DIRECTORY")
	}
	dirs, err := named.copies()
	return withDirectories(clustersOf(f.copy), dirs), err
}

// withDirectories returns the named directories, and an entry without a path for each other cluster.
func withDirectories(clusters []string, named []setup.Spool) []setup.Spool {
	hasDir := map[string]bool{}
	for _, s := range named {
		hasDir[s.Cluster] = true
	}
	for _, cluster := range clusters {
		if !hasDir[cluster] {
			named = append(named, setup.Spool{Cluster: cluster})
		}
	}
	return named
}

// consequencesOfAdd describes the existing files that a change would send or leave behind.
func consequencesOfAdd(c *cli.Call, change *setup.Change) (all []string, _ error) {
	if change.GainsReadAll() {
		all = describeExposure(change.User())
		if change.NewOwner != nil {
			all = append(all, "The service will run as "+change.NewOwner.Name+" instead of "+change.Owner.Name+".")
		}
	}
	if lost := change.Lost; lost != nil && lost.User.IsUnlisted {
		all = append(all, fmt.Sprintf("The account that owns the node's files was not found, so %s gets its outboxes, inboxes and archives. "+
			"Do not continue if the name service is down.", change.User().Name))
	}
	for _, o := range change.Outboxes {
		if o.IsCopied || !o.GainsFiles() {
			continue
		}
		selection := uploaderAt(change.Next, o.Path).Selection()
		selection.Subdirectories = o.Subdirectories
		content, err := setup.SurveyOutbox(o.Path, selection)
		if err != nil {
			return nil, err
		}
		noteOptionsInPath(c.Stderr, o.Path)
		noteSkippedDirs(c.Stderr, o.Path, content)
		if content.Files > 0 {
			all = append(all, describeMove(o.Spool, content.Files, o.Archive))
		}
	}
	for _, s := range change.Moved {
		if _, err := os.Stat(filepath.Join(s.Path, ".relay")); errors.Is(err, os.ErrNotExist) && change.Config.HasOpened(s.Path) {
			all = append(all, fmt.Sprintf("The inbox %s is not available. If its disk is not mounted, unread files may stay on that disk.", s.Path))
		}
		content, err := setup.Survey(s.Path, true, func(string) bool { return true })
		if err != nil {
			return nil, err
		}
		if content.Files > 0 {
			all = append(all, fmt.Sprintf("The inbox for the cluster %s will move, and leave %s in %s.", s.Cluster, console.Count(content.Files, "unread file", "unread files"), s.Path))
		}
	}
	return slices.Concat(all, expiryOfChange(change), droppedExcludes(change)), nil
}
