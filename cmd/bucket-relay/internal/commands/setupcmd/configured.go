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
	"github.com/bucket-relay/bucket-relay/node/machine/service"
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
