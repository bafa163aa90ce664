package sitecmd

import (
	"fmt"
	"io"
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// printAccounts lists the copied directories of sites, and the outboxes that are not empty. Unfinished directories come
// first. all is the command that lists every directory.
func printAccounts(w io.Writer, sites []httpapi.Site, all string) {
	const maxLines = 20
	var unfinished, finished []string
	for _, site := range sites {
		for _, s := range site.Spools {
			switch a := s.Account; {
			case a == nil:
			case a.ToGo+a.Failed > 0:
				unfinished = append(unfinished, accountText(site, s))
			case s.Copy != nil, countLeftOut(site, s) > 0:
				finished = append(finished, accountText(site, s))
			}
		}
	}
	lines := slices.Concat(unfinished, finished)
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, "directories, as of each site's last report:")
	for _, line := range lines[:min(len(lines), maxLines)] {
		fmt.Fprintln(w, "  "+line)
	}
	if len(lines) > maxLines {
		fmt.Fprintf(w, "  and %d more; %s lists all\n", len(lines)-maxLines, all)
	}
}

func accountText(site httpapi.Site, s httpapi.Spool) string {
	text := console.Printable(s.Name+" on "+site.Name) + ": " + view.Progress(*s.Account, s.Copy != nil)
	if n := countLeftOut(site, s); n > 0 {
		text += fmt.Sprintf("; %d left out", n)
	}
	return text
}

// countLeftOut counts the entries that an outbox does not send. It omits the empty directories of a worker, which its
// sent results have left behind.
func countLeftOut(site httpapi.Site, s httpapi.Spool) int {
	n := s.Account.LeftOut
	for _, l := range s.LeftOut {
		if site.WorkerOf != "" && l.Kind == "empty-directory" {
			n -= l.Entries
		}
	}
	return n
}
