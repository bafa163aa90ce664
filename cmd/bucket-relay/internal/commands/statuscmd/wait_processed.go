package statuscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const processedHelp = `For a pool of workers, or an inbox that reports outcomes, the command also waits
until each file has been processed by the last stage or has failed.`

// maxFailuresShown limits the failed files in the text of a wait. With --json, the limit is one page of the API.
const maxFailuresShown = 20

func (w *waiting) noteJobs(state httpapi.Waited) {
	hasOutcomes := func(d httpapi.WaitedDirectory) bool { return d.Processing != nil }
	w.awaitsJobs = w.awaitsJobs || slices.ContainsFunc(state.Directories, hasOutcomes)
}

// showJobs shows the progress of a wait for processed files. The bar omits the files that were done before the wait.
func (w *waiting) showJobs(state httpapi.Waited) {
	var sum httpapi.Jobs
	earlier := 0
	for _, d := range state.Directories {
		w.showHeld(d)
		if !state.Done { // otherwise the list of failures follows
			w.showFirstFailure(d)
		}
		jobs := jobsOf(d.Account)
		sum.Done += jobs.Done
		sum.ToGo += jobs.ToGo
		sum.Failed += jobs.Failed
		sum.PerS += jobs.PerS
		sum.LeftS = max(sum.LeftS, jobs.LeftS)
		earlier += min(jobs.Done, jobsOf(w.earlier[d.Path]).Done)
	}
	if !w.JSON {
		share := float64(sum.Done+sum.Failed-earlier) / float64(max(1, sum.Files()-earlier))
		w.line.Show(share, func() string { return view.Jobs(sum) })
	}
}

// jobsOf also has counts before any inbox has asked to retain a file.
func jobsOf(a httpapi.Account) httpapi.Jobs {
	if a.Jobs != (httpapi.Jobs{}) {
		return a.Jobs
	}
	return httpapi.Jobs{Done: a.Delivered, ToGo: a.ToGo, Failed: a.Failed}
}

func (w *waiting) showHeld(d httpapi.WaitedDirectory) {
	if d.Processing == nil || d.Processing.Held == nil {
		return
	}
	held := d.Processing.Held
	reason := fmt.Sprintf("%s has succeeded at %s, but its result is held at a later stage", held.Name, held.Inbox)
	w.showOnce(d.Path, httpapi.ListedProblem{Reason: reason, Remedy: held.Remedy})
}

func (w *waiting) showFirstFailure(d httpapi.WaitedDirectory) {
	const topic = "first failure"
	if d.Processing == nil || d.Processing.FirstFailure == nil || w.shown[d.Path+topic] {
		return
	}
	w.shown[d.Path+topic] = true
	lines := view.FailedAttempt(*d.Processing.FirstFailure)
	w.line.Above(w.Stderr, console.Printable(d.Path)+": "+strings.Join(lines, "\n"))
}

// listFailures returns the first files of the directories that have failed at their consumers, and the number of all.
func (w *waiting) listFailures(ctx context.Context, state httpapi.Waited) (files []httpapi.DeadFile, total int) {
	limit := maxFailuresShown
	if w.JSON {
		limit = httpapi.MaxDeadPage
	}
	for _, d := range state.Directories {
		if d.Account.Jobs.Failed == 0 {
			continue
		}
		list, err := w.Node.ListFailed(httpapi.WithResolvedIDs(ctx), httpapi.DeadFilter{Spool: d.Name}, "", limit-len(files))
		if err != nil {
			fmt.Fprintf(w.Stderr, "cannot list the failed files of %s: %s\n", console.Printable(d.Path), console.Printable(err.Error()))
		}
		files = append(files, list.Dead...)
		total += list.Total
	}
	return files, total
}

func printProcessing(out io.Writer, d httpapi.WaitedDirectory) {
	switch p := d.Processing; {
	case p == nil:
	case p.Unsupported != "" && p.Unsupported != d.Reason:
		fmt.Fprintf(out, "  only the delivery was awaited: %s\n", console.Printable(p.Unsupported))
	case p.Unsupported == "" && len(p.Unreporting) > 0:
		fmt.Fprintf(out, "  only the delivery was awaited for %s, without the option processed\n", console.Printable(strings.Join(p.Unreporting, ", ")))
	}
}

func (w *waiting) printFailures(out io.Writer, result waitResult) {
	if len(result.Failed) == 0 {
		return
	}
	fmt.Fprintln(out)
	view.PrintFailed(out, result.Failed, false)
	if more := result.Failures - len(result.Failed); more > 0 {
		fmt.Fprintf(out, "and %d more; %s lists all\n", more, w.Suggest("dead", "ls"))
	}
	fmt.Fprintf(out, "to run them again, use %s\n", w.Suggest("dead", "retry", "--all"))
	if slices.ContainsFunc(result.Directories, func(d httpapi.WaitedDirectory) bool { return d.Copied && d.Account.Jobs.Failed > 0 }) {
		fmt.Fprintln(out, "if a copied file is at fault, correct it; its new version ends the failure")
	}
}
