package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// changeFlags holds the flags that add and close share.
type changeFlags struct {
	config      func() string
	dryRun, yes bool
}

func addChangeFlags(cmd *cobra.Command) *changeFlags {
	f := &changeFlags{config: cli.ConfigPathFlag(cmd, "configuration file to change", false)}
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "show the changes without making them")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	cli.VerboseFlag(cmd, verboseUsage)
	return f
}

// inspect reads the node that the flags name.
func (f *changeFlags) inspect(ctx context.Context) (setup.Installed, error) {
	node, err := cli.InspectNode(ctx, f.config())
	if errors.Is(err, setup.ErrNotConfigured) {
		return node, explainNotConfigured(err, f.config(), setup.UserConfig())
	} else if errors.Is(err, fs.ErrPermission) {
		return node, explainChange(err, nil)
	}
	if hung := node.Config.HungDirs(); len(hung) > 0 { // a change examines every directory
		return node, fmt.Errorf("the disk or share of %s does not respond; nothing was changed\n%s", hung[0], hungRemedy(hung[0], mount.ListAttached()))
	}
	return node, err
}

// explainNotConfigured names the file that init would write. own is the default of an ordinary user, or "" for root.
func explainNotConfigured(err error, path, own string) error {
	if s, _ := setup.FindUnconfigured(); s.IsMember() {
		return fmt.Errorf("the member %s in %s has no configuration to change: %s is missing or has no settings\n%s\n"+
			"init also takes --send and --collect. If the member has a configuration, name it with --config", console.Printable(s.Name), s.Dir, path, keepAdvice(s))
	}
	if _, missing := os.Stat(own); own != "" && missing != nil && path == setup.ServiceConfig {
		err = fmt.Errorf("%w: %s is missing, and the service has no settings either", setup.ErrNotConfigured, own)
	}
	commands := message.BySystem(cli.Suggest("init")+" or ", "") + cli.Suggest("join")
	return fmt.Errorf("%w\nSet the machine up with %s, or name its configuration with --config", err, commands)
}

// hungRemedy names the innermost mount that holds a directory. It cannot follow links, because the lookup would hang.
func hungRemedy(dir string, mounts []mount.Attached) string {
	point := ""
	for _, m := range mounts {
		if m.Holds(dir) && len(m.Point) > len(point) {
			point = m.Point
		}
	}
	if point == "" {
		return "Bring it back" + message.BySystem(", or find its mount point with `findmnt` and pass that path to `sudo umount --lazy --no-canonicalize`", "")
	}
	return "Bring it back, or detach it with `sudo umount --lazy --no-canonicalize " + config.ShellWord(point) + "`"
}

// explainRejected completes the error of a change that is not possible.
func explainRejected(err error) error {
	if errors.Is(err, edit.ErrLayout) {
		return fmt.Errorf("%w; nothing was changed\nEdit the configuration yourself, and run %s", err, cli.Suggest("add"))
	}
	if problems, ok := errors.AsType[config.Problems](err); ok {
		lines := make([]string, len(problems))
		for i, p := range problems {
			lines[i] = p.ForOptions()
		}
		err = errors.New(strings.Join(lines, "\n"))
	}
	return cli.Usage(fmt.Errorf("%w; nothing was changed", err))
}

// explainChange adds the remedy to an error after which nothing has changed. user is the node's user.
func explainChange(err error, user *userdb.User) error {
	_, isInvalid := errors.AsType[config.Problems](err)
	_, notShared := errors.AsType[*setup.ShareError](err)
	switch {
	case isInvalid:
		return explainRejected(err)
	case notShared && user != nil:
		return explainSetup(err, setup.Plan{Owner: user})
	case errors.Is(err, fs.ErrPermission) && !service.IsAdmin():
		return fmt.Errorf("%w; nothing was changed\nRun the command %s", err, service.AsAdmin)
	}
	return fmt.Errorf("%w; nothing was changed", err)
}

// changed is the JSON output of add and close.
type changed struct {
	Config   string         `json:"config"`
	DryRun   bool           `json:"dry_run"`
	Changed  bool           `json:"changed"`
	Closed   bool           `json:"-"` // the outboxes and inboxes were closed
	Outboxes []setup.Opened `json:"outboxes"`
	Inboxes  []setup.Opened `json:"inboxes"`
	Moved    []setup.Spool  `json:"moved"` // the previous paths of inboxes
	Edits    []setup.Edit   `json:"edits"`
	Created  []string       `json:"created"`
	Written  []string       `json:"written"`
	Grants   []setup.Grant  `json:"grants"`         // empty in a dry run
	User     string         `json:"user,omitempty"` // the service's new user
	Sites    []string       `json:"sites"`          // whose rights have changed
	Node     launch.Action  `json:"node"`
	Failed   []string       `json:"failed"`  // why outboxes or inboxes do not run
	Waiting  []string       `json:"waiting"` // the inboxes for which the site has no right
	Next     []nextStep     `json:"next"`

	Tested []testedWebhook `json:"tested,omitempty"`

	address, secret string
	flows           flows
	isVerbose       bool
}

// apply asks about the consequences, if there are any, and makes the change. It calls prepare, which may be nil, between
// the two.
func (f *changeFlags) apply(
	ctx context.Context,
	c *cli.Call,
	change *setup.Change,
	update *launch.Update,
	consequences []string,
	prepare func() error,
) (changed, error) {
	out := changed{
		Config:    change.Config.File,
		DryRun:    f.dryRun,
		Node:      update.Action,
		address:   change.LocalAddress(),
		secret:    secretName(!change.IsSite()),
		Outboxes:  append([]setup.Opened{}, change.Outboxes...),
		Inboxes:   append([]setup.Opened{}, change.Inboxes...),
		Moved:     append([]setup.Spool{}, change.Moved...),
		Edits:     append([]setup.Edit{}, change.Edits...),
		Created:   append([]string{}, change.NewDirs...),
		Written:   append([]string{}, update.Files...),
		Grants:    []setup.Grant{},
		Sites:     []string{},
		Failed:    []string{},
		Waiting:   []string{},
		Next:      []nextStep{},
		flows:     flows{config: change.Next},
		isVerbose: c.IsVerbose(),
	}
	if change.NewOwner != nil {
		out.User = change.NewOwner.Name
	}
	if update.Action == launch.Stopped && change.Unit != nil {
		out.Next = append(out.Next, nextStep{"Start the node", service.StartCommand})
	}
	consequences = slices.Concat(consequences, change.AffectedInstances(), change.SkippedDirs())
	for _, line := range consequences {
		fmt.Fprintln(c.Stderr, line)
	}
	if f.dryRun {
		if err := change.CheckAccess(); err != nil {
			return out, explainChange(err, change.User())
		}
		return out, nil
	}
	if len(consequences) > 0 && !f.yes {
		if err := confirmSetup(ctx, *c); err != nil {
			return out, err
		}
	}
	if prepare != nil {
		if err := prepare(); err != nil {
			return out, err
		}
	}
	grants, err := update.Apply(ctx, func(err error) error { return explainChange(err, change.User()) })
	out.Grants = append(out.Grants, grants...)
	out.Failed = append(out.Failed, update.Reloaded.Failed...)
	for _, col := range change.Next.ListedCollectors() {
		if change.Lacks(keyring.ScopeCollect + string(col.Cluster)) { // the other end's command is still to come
			out.Waiting = append(out.Waiting, col.Spool)
			out.Failed = slices.DeleteFunc(out.Failed, func(line string) bool { return isAboutInbox(update.Reloaded, line, col.Spool) })
		}
	}
	out.Changed = len(update.Reloaded.Changed) > 0
	for _, setting := range update.Reloaded.Restart {
		fmt.Fprintf(c.Stderr, "warning: an earlier edit needs a restart: %s\n", setting)
	}
	if kept := update.Reloaded.KeptKeys; kept != "" {
		fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(kept))
	}
	if err == nil {
		check := preflight.Check{Config: change.Next}
		if change.Unit != nil {
			check.Unit = service.Local().Unit(ctx, change.Config.File)
		}
		for _, risk := range check.Risks() {
			fmt.Fprintf(c.Stderr, "warning: %s\n", risk)
		}
	}
	return out, err
}

// isAboutInbox reports whether a failure of a reload concerns the inbox at path.
func isAboutInbox(done httpapi.Reloaded, failure, path string) bool {
	return done.Structures.Text(failure).Has(message.InboxDir(path))
}

func secretName(isMember bool) string {
	if isMember {
		return "the network key"
	}
	return "the site's token"
}

func showChanged(c *cli.Call, out changed) error {
	out.Changed = out.Changed || out.Node == launch.Restart || len(out.Written)+len(out.Created)+len(out.Grants)+len(out.Sites) > 0
	return cli.FailUnless(len(out.Failed) == 0, cli.Show(c, out, nil, printChanged))
}

func printChanged(w io.Writer, c changed) {
	if c.isVerbose || c.DryRun {
		c.printDetails(w)
	}
	line := func(label, text string) { printLine(w, label, text) }
	for _, e := range c.Edits {
		isDirectory := strings.HasPrefix(e.Path, "uploaders") || strings.HasPrefix(e.Path, "collectors")
		if isDirectory && e.Effect == setup.NewEntry && !c.isVerbose { // its flow is printed below
			continue
		}
		line("config", e.Path+": "+e.Effect)
		if !c.Closed { // add has shown the removed lines before its question
			continue
		}
		for _, text := range e.Removed {
			line("", text)
		}
	}
	for _, t := range c.Tested {
		line("tested", t.Webhook+" accepted a test message"+t.describeResponse())
	}
	if c.User != "" {
		line("user", "the service runs as "+c.User+", who can read "+c.secret+"; --user names another user")
	}
	for _, site := range c.Sites {
		line("site", site+": "+c.siteRights())
	}
	if !c.Closed {
		for _, s := range c.Moved {
			line("moved", s.Path+": is no longer an inbox, and keeps its unread files")
		}
		for _, o := range c.Outboxes {
			c.flows.printSource(w, o.Spool)
		}
		for _, o := range c.Inboxes {
			c.flows.printInbox(w, o.Spool)
		}
	}
	for _, path := range c.Waiting {
		line("waiting", path+": opens when a member gives this site the right")
	}
	for _, reason := range c.Failed {
		line("failed", reason)
	}
	fmt.Fprintf(w, "\n%s\n", c.summary())
	for _, step := range c.Next {
		fmt.Fprintf(w, "%s:\n  %s\n", step.Purpose, step.Command)
	}
}

func (c changed) printDetails(w io.Writer) {
	created, wrote := "created", "wrote"
	if c.DryRun {
		created = "create"
		wrote = "write"
	}
	for _, path := range c.Created {
		printLine(w, created, path)
	}
	for _, path := range c.Written {
		printLine(w, wrote, path)
	}
	printGrants(w, c.Grants)
}

// siteRights describes the rights that permitSites gives.
func (c changed) siteRights() string {
	var rights []string
	for _, o := range c.Outboxes {
		rights = append(rights, "collect files from the cluster "+o.Cluster)
	}
	for _, o := range c.Inboxes {
		rights = append(rights, "send files to the cluster "+o.Cluster)
	}
	slices.Sort(rights)
	text := strings.Join(slices.Compact(rights), " and ")
	if c.DryRun {
		return "would get the right to " + text
	}
	return "may now " + text
}

func (c changed) summary() string {
	switch {
	case c.DryRun && c.Node == launch.Restart:
		return "This was a dry run. The change would restart the service."
	case c.DryRun:
		return "This was a dry run."
	case !c.Changed:
		return "Nothing has changed."
	case c.Node == launch.Stopped:
		return "The node does not respond at " + c.address + ". The change applies at its next start or reload."
	case c.Node == launch.Restart:
		return "The service was restarted."
	}
	return "The node was reloaded."
}
