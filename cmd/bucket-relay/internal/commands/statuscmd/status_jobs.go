package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// maxJobsShown limits the running jobs of a directory that status prints, and also its workers that do not respond.
const maxJobsShown = 5

// addJobs adds the running jobs to the directories. The node asks its workers only if a directory has unfinished jobs.
func addJobs(ctx context.Context, c *cli.Call, dirs []directoryStatus) {
	if !slices.ContainsFunc(dirs, func(d directoryStatus) bool { return d.Account != nil && d.Account.Jobs.ToGo > 0 }) {
		return
	}
	list, err := c.Node.Jobs(ctx, "", httpapi.DefaultJobsTimeout)
	if err != nil && !errors.Is(err, httpapi.ErrNotFound) {
		fmt.Fprintln(c.Stderr, "warning: cannot list the running jobs: "+cli.Explain(err))
	}
	for i := range dirs {
		d := &dirs[i]
		if d.Kind == httpapi.KindInbox {
			continue
		}
		d.Running = slices.DeleteFunc(slices.Clone(list.Running), func(j httpapi.RunningJob) bool { return j.Spool != d.Name })
		d.UnknownJobs = slices.DeleteFunc(slices.Clone(list.Unknown), func(u httpapi.UnknownJobs) bool { return u.Spool != d.Name })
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
