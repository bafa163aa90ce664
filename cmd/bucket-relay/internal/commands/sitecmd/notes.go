package sitecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// printRightsNotes explains the column RIGHTS, missing redundancy, wrong clocks and names with a suffix below a list of sites.
func printRightsNotes(w io.Writer, sites []httpapi.Site) {
	var notes siteNotes
	for _, s := range sites {
		if _, note := s.RightsState(); note != "" {
			notes.add(note, s.Name)
		}
		if note := s.Redundancy.Note(); note != "" {
			notes.add(note, s.Name)
		}
		if s.ClockOffsetS != 0 && s.Code != spool.CodeClock {
			notes.add(s.ClockText()+"; correct it", s.Name)
		}
		if name, _, lacksName := strings.Cut(s.Name, "~"); lacksName && s.Condition().OK() {
			notes.add("another node has the name "+name+"; give one of them another name", s.Name)
		}
	}
	notes.print(w)
}

// printOptions lists the options that the centre has chosen, with the sites that share them.
func printOptions(w io.Writer, sites []httpapi.Site) {
	const maxLines = 10 // each site may have a cluster of its own
	var notes siteNotes
	for _, s := range sites {
		if s.Revoked || s.WorkerOf != "" {
			continue
		}
		for _, flag := range s.OptionFlags() {
			notes.add("the centre sets "+flag, s.Name)
		}
	}
	notes[:min(len(notes), maxLines)].print(w)
	if len(notes) > maxLines {
		fmt.Fprintf(w, "and %d more; --json lists all options\n", len(notes)-maxLines)
	}
}

// printAddresses says how many sites have all addresses of the members, if there are several.
func printAddresses(w io.Writer, list httpapi.SiteList) {
	var urls []string
	for _, m := range list.Members {
		urls = append(urls, m.URLs...)
	}
	have, all := 0, 0
	for _, s := range list.Sites {
		if s.Token == "" || s.Revoked {
			continue
		}
		all++
		if len(s.Redundancy.Missing) == 0 {
			have++
		}
	}
	if len(urls) > 1 && all > 0 {
		fmt.Fprintf(w, "%d of %d sites have the members' addresses: %s\n", have, all, console.Printable(strings.Join(urls, ", ")))
	}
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
		i = len(*ns)
		*ns = append(*ns, siteNote{text: text})
	}
	(*ns)[i].sites = append((*ns)[i].sites, site)
}

func (ns siteNotes) print(w io.Writer) {
	for _, n := range ns {
		fmt.Fprintf(w, "%s: %s\n", someSites(n.sites), console.Printable(n.text))
	}
}
