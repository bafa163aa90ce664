package setupcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// configured is the JSON output of init and join.
type configured struct {
	Name     string          `json:"name"`
	Role     string          `json:"role"` // member or site
	Config   string          `json:"config"`
	Written  []string        `json:"written"`
	Backups  []string        `json:"backups"`
	Outboxes []setup.Spool   `json:"outboxes"`
	Inboxes  []setup.Spool   `json:"inboxes"`
	Copies   []setup.Spool   `json:"copies,omitempty"`
	Warnings []cli.Finding   `json:"warnings"`
	Next     []nextStep      `json:"next"`
	Grants   []setup.Grant   `json:"grants"`
	Opened   []string        `json:"opened"` // directories that the drop-in lets the service write to
	Started  *launch.Started `json:"started,omitempty"`

	Previous setup.Succession `json:"previous,omitzero"`
	DryRun   bool             `json:"dry_run,omitempty"`

	flows     flows
	isVerbose bool
	optional  []nextStep // the steps in Next that only --verbose prints
}

func printConfigured(w io.Writer, c configured) {
	for _, path := range c.Backups {
		printLine(w, "backup", path)
	}
	if c.isVerbose {
		c.printDetails(w)
	}
	for _, s := range slices.Concat(c.Outboxes, c.Copies) {
		c.flows.printSource(w, s)
	}
	for _, s := range c.Inboxes {
		c.flows.printInbox(w, s)
	}
	fmt.Fprintf(w, "\n%s\n", c.summary())
	if c.Started != nil {
		printStarted(w, c.Started)
	}
	for _, step := range c.Next {
		if c.isVerbose || !slices.Contains(c.optional, step) {
			fmt.Fprintf(w, "%s:\n  %s\n", step.Purpose, step.Command)
		}
	}
}

func (c configured) printDetails(w io.Writer) {
	wrote, opened := "wrote", "opened"
	if c.DryRun {
		wrote = "write"
		opened = "open"
	}
	printLine(w, "role", c.Role)
	for _, path := range c.Written {
		printLine(w, wrote, path)
	}
	printGrants(w, c.Grants)
	for _, path := range c.Opened {
		printLine(w, opened, path+": the service may write here")
	}
}

func (c configured) summary() string {
	if c.DryRun {
		return "This was a dry run, and nothing was changed. To set this up, repeat the command without --dry-run."
	}
	text := "This machine is "
	if len(c.Written) == 0 {
		text += "already "
	}
	text += "configured with the name " + c.Name
	if servers := c.flows.config.Network.Servers; len(servers) > 0 {
		text += ", and connects to " + strings.Join(servers, " and ")
	}
	return text + "."
}

func printStarted(w io.Writer, s *launch.Started) {
	state := "ready"
	if !s.Ready {
		state = "running, but not ready yet"
	}
	fmt.Fprintf(w, "Bucket-Relay is %s. Its page is at %s\n", state, s.Page)
	if s.WaitsFor != "" {
		fmt.Fprintf(w, "The network needs more members: %s\nRun the command on the other hosts too. This node continues by itself.\n", console.Printable(s.WaitsFor))
	}
	if s.Program != "" {
		fmt.Fprintf(w, "The service %s runs %s as LocalSystem, starts at boot, and logs to %s\n", service.Name, s.Program, s.Log)
	} else if s.Log != "" {
		fmt.Fprintf(w, "It runs in the background and logs to %s\n", s.Log)
	}
}

const verboseUsage = "also print the changed files and permissions, and other details"

// flows describes what the directories of a configuration send and receive.
type flows struct {
	config   config.Config
	clusters map[string]httpapi.Cluster // nil if the network was not queried
}

func printLine(w io.Writer, label, text string) { fmt.Fprintf(w, "%-8s %s\n", label, text) }

// printSource describes an outbox or a copied directory.
func (f flows) printSource(w io.Writer, s setup.Spool) {
	u := uploaderAt(f.config, s.Path)
	if u.Copy == "" {
		printLine(w, "outbox", s.Path+": files that you put here are moved to "+f.destination(s.Cluster))
	} else {
		printLine(w, "copy", s.Path+": new and changed files are copied to "+
			f.destination(s.Cluster)+message.BySystem("", ", by default after a minute"))
	}
	if u.ListedArchive() != "" {
		printLine(w, "", "delivered files are kept in "+u.Archive)
	}
	printLine(w, "", "left out: "+strings.Join(leftOutKinds(u), ", "))
	for _, names := range leftOutNames(u) {
		printLine(w, "", "left out: names that "+names)
	}
	if u.Ordered { // it cannot have subdirectories
		printLine(w, "", "a subdirectory is reported as stuck")
	} else if !u.Subdirectories {
		printLine(w, "", "a subdirectory is reported as stuck, unless you add --subdirectories")
	}
	if u.Copy != "" && !u.Tree && resultsCluster(f.config) == "" { // otherwise the files are probably jobs
		printLine(w, "", "to copy the whole tree, append ,tree to --copy here and to --collect at the inbox")
	}
}

func (f flows) printInbox(w io.Writer, s setup.Spool) {
	printLine(w, "inbox", s.Path+": files for the cluster "+s.Cluster+" arrive here")
	for _, col := range f.config.Collectors {
		if col.Spool != s.Path {
			continue
		}
		if col.Worker {
			printLine(w, "", "it is a worker: files that wait here may move to the cluster's other workers")
		}
		if col.BySender {
			printLine(w, "", "each sender gets its own subdirectory")
		}
		if col.Results {
			printLine(w, "", "a job fails if the result of another input has the name of its result")
		} else if col.HasOption(config.OptionReplace) {
			printLine(w, "", "a new file replaces a file with the same name")
		}
	}
}

// destination names a cluster, and the machines with its inboxes if all of them are known.
func (f flows) destination(cluster string) string {
	text := "the cluster " + cluster
	var names []string
	for _, col := range f.clusters[cluster].Collectors {
		if col.NodeName == "" {
			return text
		}
		names = append(names, col.NodeName)
	}
	if len(names) == 0 {
		return text
	}
	return text + " on " + console.Printable(joinNodes(names))
}

func leftOutKinds(u config.Uploader) (kinds []string) {
	if !u.Tree {
		kinds = append(kinds, "hidden files")
	}
	if !u.Tree && u.Subdirectories {
		kinds = append(kinds, "empty directories")
	}
	temporary := "files like a.tmp or Thumbs.db"
	if u.FinalNames != nil {
		temporary += " unless they match " + u.FinalNames.String()
	}
	kinds = append(kinds, temporary, "symbolic links")
	if !u.Tree && u.Copy != "" {
		kinds = append(kinds, "the executable bit")
	}
	if u.Copy != "" {
		kinds = append(kinds, "owners", "deletions")
	}
	return kinds
}

// leftOutNames completes "names that" for each setting that selects files.
func leftOutNames(u config.Uploader) (all []string) {
	if len(u.Match) > 0 {
		all = append(all, "do not match "+strings.Join(u.Match, " or "))
	}
	if len(u.Exclude) > 0 {
		all = append(all, "match "+strings.Join(u.Exclude, " or "))
	}
	if u.ExcludeFrom != nil {
		all = append(all, "the rules in "+u.ExcludeFrom.Path+" exclude")
	}
	if u.Filter != nil {
		all = append(all, "do not match the regular expression "+u.Filter.String())
	}
	if u.Ignore != nil {
		all = append(all, "match the regular expression "+u.Ignore.String())
	}
	return all
}
