package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The steps that a site needs before it follows the centre.
const (
	noteUpgrade  = "too old for renewed tokens and new rights; upgrade bucket-relay there"
	noteBaseDir  = "cannot open directories for new clusters; add 'managed: { base_dir: /srv/relay }' to the configuration there, give the node's user out/ and in/ in that directory, and reload"
	noteOptedOut = "opted out with 'managed: false'; a new cluster needs an entry in the configuration there"
)

// rightsState returns the word for a site in the column RIGHTS, and the note that explains it, if any.
func rightsState(s httpapi.Site) (word, note string) {
	switch {
	case s.Token == "" || s.Revoked || s.Rights == nil && !s.Verified:
		return "-", ""
	case s.Managed == "":
		return "upgrade", noteUpgrade
	case s.Rights != nil && s.Rights.State == httpapi.RightsPending:
		return "pending", "not caught up with 'sites set' yet; that happens at the next contact"
	case s.Managed == httpapi.ManagedToken:
		return "no-base-dir", noteBaseDir
	case s.Managed == httpapi.ManagedOff && len(s.Unopened) > 0:
		return "opted-out", noteOptedOut
	case s.Managed == httpapi.ManagedOff:
		return "opted-out", ""
	case len(s.Unopened) > 0: // the site's status has the cause
		return "pending", "no directory for " + strings.Join(s.Unopened, ", ")
	case len(s.Overridden) > 0:
		return "overridden", "the site's own entry for " + strings.Join(s.Overridden, ", ") + " lacks an option of 'sites set', and wins"
	}
	return "current", ""
}

// lagsBehind reports whether a site does not do what the centre has chosen for it. A site that merely
// could not follow a future change does not lag.
func lagsBehind(s httpapi.Site) bool {
	if s.Rights == nil || s.Revoked {
		return false
	}
	return s.Rights.State == httpapi.RightsPending || s.Managed != httpapi.ManagedOff && len(s.Unopened) > 0
}

// printRightsNotes explains the column RIGHTS below a list of sites.
func printRightsNotes(w io.Writer, sites []httpapi.Site) {
	var notes siteNotes
	for _, s := range sites {
		if _, note := rightsState(s); note != "" {
			notes.add(note, s.Name)
		}
	}
	notes.print(w)
}

// siteNotes groups sites by note, so that a note about a whole fleet takes one line.
type siteNotes []siteNote

type siteNote struct {
	text  string
	sites []string
}

func (ns *siteNotes) add(text, site string) {
	i := slices.IndexFunc(*ns, func(n siteNote) bool { return n.text == text })
	if i < 0 {
		i, *ns = len(*ns), append(*ns, siteNote{text: text})
	}
	(*ns)[i].sites = append((*ns)[i].sites, site)
}

func (ns siteNotes) print(w io.Writer) {
	for _, n := range ns {
		fmt.Fprintf(w, "%s: %s\n", someSites(n.sites), console.Printable(n.text))
	}
}
