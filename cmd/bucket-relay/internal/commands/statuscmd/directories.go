package statuscmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// kindCopy is the kind of a copied directory in the output of status.
const kindCopy httpapi.Kind = "copy"

// directoryStatus is an outbox, a copied directory or an inbox in the output of status.
type directoryStatus struct {
	Kind         httpapi.Kind      `json:"kind"`
	Name         string            `json:"name"` // as in spools
	Path         string            `json:"path"`
	Status       string            `json:"status,omitempty"`
	Options      []string          `json:"options,omitempty"`
	Clusters     []string          `json:"clusters,omitempty"`
	Destinations []string          `json:"destinations,omitempty"` // inboxes, such as "runs on hub"
	Account      *httpapi.Account  `json:"account,omitempty"`
	LeftOut      []httpapi.LeftOut `json:"left_out,omitempty"`
	LastFile     *time.Time        `json:"last_file,omitempty"` // see httpapi.InboxCounts
	Work         *httpapi.Work     `json:"work,omitempty"`
	// Running and UnknownJobs are as in httpapi.JobList.
	Running     []httpapi.RunningJob  `json:"running,omitempty"`
	UnknownJobs []httpapi.UnknownJobs `json:"unknown_jobs,omitempty"`

	spool     httpapi.Spool
	jobCounts []string // of the running and the waiting jobs, if the workers were asked
}

func newDirectoryStatus(s httpapi.Spool) directoryStatus {
	d := directoryStatus{
		Kind:     s.Kind,
		Name:     s.Name,
		Path:     s.Path,
		Status:   s.Status,
		Options:  s.Options,
		Clusters: s.Clusters,
		Account:  s.Account,
		LeftOut:  s.LeftOut,
		Work:     s.Work,
		spool:    s,
	}
	if s.Copy != nil {
		d.Kind = kindCopy
		d.Path = s.Copy.Path
	}
	if s.Inbox != nil {
		d.Clusters = []string{s.Inbox.Cluster}
		d.LastFile = s.Inbox.LastFile
	}
	for _, t := range s.Targets {
		d.Destinations = append(d.Destinations, cmp.Or(t.CollectorName, t.Collector))
		if t.Cluster != "" && !slices.Contains(d.Clusters, t.Cluster) { // an expression names no cluster
			d.Clusters = append(d.Clusters, t.Cluster)
		}
	}
	return d
}

func (d directoryStatus) print(out lines) {
	text := d.Path
	switch {
	case len(d.Clusters) == 0:
	case d.Kind == httpapi.KindInbox:
		text += " <- " + d.Clusters[0]
	default:
		text += " -> " + d.destinations()
	}
	if len(d.Options) > 0 {
		text += "   (" + strings.Join(d.Options, ", ") + ")"
	}
	if d.Kind == httpapi.KindInbox {
		out.add(string(d.Kind), strings.TrimRight(text+"   "+d.arrivals(), " "))
		if d.Work != nil {
			out.add("", "worker "+view.Work(*d.Work))
		}
		return
	}
	out.add(string(d.Kind), text)
	if d.Account != nil && d.Account.Jobs.Files() > 0 {
		out.add("", d.progress())
		out.add("", "jobs: "+view.Jobs(d.Account.Jobs, d.jobCounts...))
	} else {
		out.add("", d.progress()+view.AndRetained(d.spool.Retained))
	}
	d.printJobs(out)
	d.printWaiting(out)
	out.add("", view.LeftOut(d.LeftOut, out.remedies))
	if d.Account != nil {
		out.add("", keptBothText(d.Account.KeptBoth))
	}
}

// keptBothText returns "" unless files have met other files in an inbox.
func keptBothText(k httpapi.KeptBoth) string {
	if k.Files == 0 {
		return ""
	}
	return fmt.Sprintf("%s another file under the same name; the inbox has kept both, such as %s and %s",
		console.Count(k.Files, "file has met", "files have met"), console.Printable(k.Name), console.Printable(k.Beside))
}

// printWaiting explains the files to go that are not queued yet. If their wait is a problem, the list of problems has it.
func (d directoryStatus) printWaiting(out lines) {
	for _, w := range d.spool.Waiting {
		if w.Condition().OK() && !w.LeftOut {
			out.add("", fmt.Sprintf("%d not queued yet: %s", w.Files, withSample(w)))
		}
	}
}

// maxNamed limits the clusters of a directory, and the inboxes of a cluster, that status names.
const maxNamed = 3

func (d directoryStatus) destinations() string {
	var names []string
	for _, cluster := range d.Clusters[:min(len(d.Clusters), maxNamed)] {
		names = append(names, d.inboxesOf(cluster))
	}
	text := strings.Join(names, ", ")
	if more := len(d.Clusters) - maxNamed; more > 0 {
		text += " and " + console.Count(more, "more cluster", "more clusters")
	}
	return text
}

// inboxesOf names the inboxes of a cluster. It counts them if they are many, or if one has only an id.
func (d directoryStatus) inboxesOf(cluster string) string {
	var names []string
	for _, t := range d.spool.Targets {
		switch {
		case t.Cluster != cluster:
		case t.Host != "":
			names = append(names, httpapi.CollectorName(cluster, t.Host))
		default:
			names = append(names, httpapi.ShortName(t.CollectorName))
		}
	}
	switch {
	case len(names) == 0:
		return cluster
	case len(names) > maxNamed, slices.Contains(names, ""):
		return cluster + " (" + console.Count(len(names), "inbox", "inboxes") + ")"
	}
	return strings.Join(names, ", ")
}

func (d directoryStatus) progress() string {
	s := d.spool
	switch {
	case s.Account != nil:
		return view.Progress(*s.Account, d.Kind == kindCopy)
	case s.Closed:
		return "closed with " + console.Count(s.Queued, "unsent file", "unsent files")
	}
	return "not open"
}

func (d directoryStatus) arrivals() string {
	s := d.spool
	if s.Inbox == nil || s.State != "" {
		return "not open"
	}
	var parts []string
	switch {
	case d.LastFile == nil:
	case s.Inbox.Published == 0: // LastFile may be the creation of the inbox
		parts = append(parts, "no new file for "+console.Age(time.Since(*d.LastFile)))
	default:
		parts = append(parts, "last file "+console.Age(time.Since(*d.LastFile))+" ago")
	}
	if s.InFlight > 0 {
		parts = append(parts, fmt.Sprintf("%d arriving", s.InFlight))
	}
	return strings.Join(parts, ", ")
}

// maxJobsShown limits the running jobs of a directory that status prints, and also its workers that do not respond.
const maxJobsShown = 5

// addJobs adds the running jobs to the directories. The node asks its workers only if a directory has unfinished jobs.
func addJobs(ctx context.Context, c *cli.Call, dirs []directoryStatus) {
	if !slices.ContainsFunc(dirs, func(d directoryStatus) bool { return d.Account != nil && d.Account.Jobs.ToGo > 0 }) {
		return
	}
	list, err := c.Node.Jobs(ctx, "", httpapi.DefaultJobsTimeout)
	if err != nil {
		fmt.Fprintln(c.Stderr, "warning: cannot list the running jobs: "+cli.Explain(err))
	}
	for i := range dirs {
		d := &dirs[i]
		if d.Kind == httpapi.KindInbox {
			continue
		}
		d.Running = slices.DeleteFunc(slices.Clone(list.Running), func(j httpapi.RunningJob) bool { return j.Spool != d.Name })
		d.UnknownJobs = slices.DeleteFunc(slices.Clone(list.Unknown), func(u httpapi.UnknownJobs) bool { return u.Spool != d.Name })
		if waiting := list.WaitingIn[d.Name]; waiting+len(d.Running) > 0 {
			d.jobCounts = []string{fmt.Sprintf("%d running", len(d.Running)), fmt.Sprintf("%d waiting", waiting)}
		}
	}
}

func (d directoryStatus) printJobs(out lines) {
	var table strings.Builder
	view.PrintRunning(&table, d.Running[:min(len(d.Running), maxJobsShown)])
	for row := range strings.Lines(table.String()) { // wrapping would break the columns
		fmt.Fprintf(out.w, "%-8s %s", "", row)
	}
	for _, unknown := range d.UnknownJobs[:min(len(d.UnknownJobs), maxJobsShown)] {
		out.add("", view.UnknownJobs(unknown))
	}
	if more := max(0, len(d.Running)-maxJobsShown) + max(0, len(d.UnknownJobs)-maxJobsShown); more > 0 {
		out.add("", fmt.Sprintf("and %d more; %s lists all", more, cli.Suggest("jobs")))
	}
}
