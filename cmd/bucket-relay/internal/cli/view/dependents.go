package view

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// PrintDependents prints an indented line for each member, site and token that depends on a network key.
func PrintDependents(c *cli.Call, w io.Writer, all httpapi.KeyDependents) {
	for _, name := range all.Members {
		fmt.Fprintf(w, "  member %s: is not known to have the new network key; run %s there\n", console.Printable(name), cli.Suggest("key", "add", "FILE"))
	}
	for _, s := range all.Sites {
		fmt.Fprintln(w, console.Printable(fmt.Sprintf("  site %s: %s", s.Name, describeDependent(c, s))))
	}
	for _, t := range all.Tokens {
		if inv, isForWorkers := httpapi.WorkInvitationOf(t.Site, t.ID, t.Scopes); isForWorkers {
			fmt.Fprintln(w, console.Printable(fmt.Sprintf("  invitation %s for workers: %s", inv.Name, describeReplacement(c, inv))))
			continue
		}
		step := "give its holder a new token, and run " + c.Suggest("token", "revoke", t.ID)
		if t.Site != "" {
			step = fmt.Sprintf("the invitation of %s, whose device is not listed; wait until it connects, or run %s", t.Site, c.Suggest("token", "revoke", t.ID))
		}
		fmt.Fprintln(w, console.Printable(fmt.Sprintf("  token %s (%s): %s", t.ID, strings.Join(t.Scopes, " "), step)))
	}
	if all.TokensError != "" {
		fmt.Fprintf(w, "  the list of tokens may be incomplete: %s\n", console.Printable(all.TokensError))
	}
}

// describeReplacement returns the steps for an invitation for workers, which cannot be carried over.
func describeReplacement(c *cli.Call, inv httpapi.WorkInvitation) string {
	invite := []string{"invite", inv.Name, "--work", inv.Pool}
	if inv.Results != "" {
		invite = append(invite, "--send", inv.Results)
	}
	return fmt.Sprintf("create another with %s, restart the workers with it, and run %s", c.Suggest(invite...), c.Suggest("token", "revoke", inv.TokenID))
}

// describeDependent returns the state of a site, with the step that only this site needs.
func describeDependent(c *cli.Call, s httpapi.DependentSite) string {
	device := "this member has not recorded its device"
	if !s.Recorded.IsZero() {
		device = fmt.Sprintf("its device at %s was recorded at %s", s.Address, s.Recorded.UTC().Format(time.RFC3339))
	}
	switch s.State {
	case httpapi.CarryCurrent:
		return "uses the newest network key that this member has loaded"
	case httpapi.CarryUnapproved:
		return "not approved; " + device
	case httpapi.CarryApproved:
		if s.Silent {
			return "approved, but silent; it has not fetched its new token"
		}
		return "approved, but has not fetched its new token yet"
	case httpapi.CarryUnsaved:
		return "has not stored its new token; if this lasts, check the disk of its data_dir"
	case httpapi.CarryUnnamed:
		return "its token names no site; give it a token from " + c.Suggest("token", "new", "--site", s.Name) + " with the same scopes, and reload it"
	case httpapi.CarryUnrecorded:
		return "the network has no record of its token under this name, so the token may be forged; " + device
	case httpapi.CarryLockedOut:
		return fmt.Sprintf("locked out, because this member lacks its network key %s", s.Key)
	case httpapi.CarryRecent:
		return fmt.Sprintf("%s; if the device is yours, run %s", device, c.Suggest("key", "carry", s.NodeID, "--before", "now"))
	case httpapi.CarryAmbiguous:
		return fmt.Sprintf("several devices have its name, and %s; if that is the right device, run %s", device, c.Suggest("key", "carry", s.NodeID, "--before", "now"))
	}
	return s.State
}
