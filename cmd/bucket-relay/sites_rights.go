package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// lagsBehind reports whether a site does not do what the centre has chosen for it. A site that merely
// could not follow a future change does not lag.
func lagsBehind(s httpapi.Site) bool {
	if s.Rights == nil || s.Revoked {
		return false
	}
	return s.Rights.State == httpapi.RightsPending || s.Managed != httpapi.ManagedOff && len(s.Unopened) > 0
}

// printRightsNotes explains the column RIGHTS, and names with a suffix, below a list of sites.
func printRightsNotes(w io.Writer, sites []httpapi.Site) {
	var notes siteNotes
	for _, s := range sites {
		if _, note := s.RightsState(); note != "" {
			notes.add(note, s.Name)
		}
		if name, _, lacksName := strings.Cut(s.Name, "~"); lacksName && s.Condition().OK() {
			notes.add("another node has the name "+name+"; give one of them another name", s.Name)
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
