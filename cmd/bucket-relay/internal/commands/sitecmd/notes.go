package sitecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
