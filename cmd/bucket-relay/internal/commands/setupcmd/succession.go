package setupcmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
)

// explainOtherNode adds the choices to an error about a machine whose node has another name than the invitation.
func explainOtherNode(err error, p setup.Plan) error {
	previous := console.Printable(p.OtherNode())
	advice := fmt.Sprintf("If this machine is a copy of %s, or you no longer need that node, add --force: %s gets an identity of its own, and no file is deleted", previous, p.Name)
	if p.HasKeyOf(p.State()) && p.NetworkID == "" {
		advice += fmt.Sprintf(".\nTo keep %s instead, give init that name, or no name", previous)
	}
	if !p.IsMember() {
		advice += fmt.Sprintf(".\nTo rename %s instead, change the setting name in its configuration, and use --renew", previous)
	}
	return fmt.Errorf("%w; nothing was changed\n%s", err, advice)
}

// checkSuccession keeps the join of a copied machine from losing its directories, or from creating a second site.
func (m *machine) checkSuccession(w io.Writer, p setup.Plan) error {
	if p.Existing != setup.Replace {
		return nil
	}
	if p.NewIdentity && p.HasUsedInvitation() {
		return fmt.Errorf("%s has already become a new node with this invitation; nothing was changed\n"+
			"To change its configuration, use --force instead of --new-identity. Another identity needs a new invitation", p.Name)
	}
	dropped := console.Printable(strings.Join(p.DroppedDirs(), ", "))
	if dropped == "" {
		return nil
	}
	if !m.force {
		return fmt.Errorf("the new configuration would no longer use %s; nothing was changed\n"+
			"Repeat the flags of the first join, such as --send CLUSTER=DIRECTORY, or add --force to stop using these directories", dropped)
	}
	fmt.Fprintf(w, "warning: the new configuration no longer uses %s\n", dropped)
	return nil
}

// noteSuccession says what becomes of the state that an earlier node has left on the machine.
func noteSuccession(w io.Writer, name string, s setup.Succession) {
	previous := "the previous node"
	if s.Previous != name {
		previous = cmp.Or(console.Printable(s.Previous), previous)
	}
	list := func(paths []string) string { return console.Printable(strings.Join(paths, ", ")) }
	if s.SetAside != "" {
		fmt.Fprintf(w, "note: %s is a new node; its first start moves the identity and state of %s to %s\n", name, previous, console.Printable(s.SetAside))
	}
	if len(s.Renewed) > 0 {
		fmt.Fprintf(w, "note: these directories of %s keep their files, and get new identities: %s\n", previous, list(s.Renewed))
		fmt.Fprintf(w, "note: %s sends any file that is still in an outbox, even if %s has sent it too\n", name, previous)
	}
	queued := console.Count(s.Queued, "queued file", "queued files")
	if s.Queued > 0 && len(s.Renewed) > 0 {
		fmt.Fprintf(w, "warning: %s has left %s, which %s will send in its own name, flagged as possible duplicates\n", previous, queued, name)
	} else if s.Queued > 0 {
		fmt.Fprintf(w, "warning: %s has left %s for inboxes of the previous network; see 'bucket-relay queue ls' after the start\n", previous, queued)
	}
	if len(s.Recorded) > 0 {
		fmt.Fprintf(w, "note: the record of %s stays, so the files that %s has sent or skipped do not count as new\n", list(s.Recorded), previous)
	}
	if len(s.Unknown) > 0 {
		fmt.Fprintf(w, "warning: %s keeps the identity that a node with an unknown name has left in %s; unless that node was %[1]s, repeat the command with --new-identity\n", name, list(s.Unknown))
	}
	if s.IsRenamed {
		fmt.Fprintf(w, "warning: %s is renamed to %s, and keeps its identity; if this machine is a copy of %[1]s, run 'bucket-relay join FILE --new-identity' instead\n", previous, name)
		fmt.Fprintf(w, "note: the invitation for %s stays valid until you revoke it with 'bucket-relay sites revoke' on a member\n", previous)
	}
	if s.KeepsNetwork {
		fmt.Fprintln(w, "warning: the data directory still has the state of the previous network; to set it aside, configure this machine with --force")
	}
}
