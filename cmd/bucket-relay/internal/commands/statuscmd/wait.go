package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// maxSilence is how long a wait may get no state. A node sends one each second.
const maxSilence = 2 * time.Minute

var (
	errTimeout = errors.New("the timeout has passed before all files were delivered; the node keeps trying")
	errSilent  = errors.New("the node has stopped responding")
)

// NewWait returns the command wait.
func NewWait() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wait [DIRECTORY...]",
		Short: "Wait until the files of a directory have arrived, and their jobs are done",
		Long: `Wait until every inbox has confirmed the files that are now in the node's
outboxes and copied directories, or only in each DIRECTORY. Run the command after
their writers have finished, or it can send a part of a file.

` + processedHelp + `

--verify compares each file of a copied directory with each inbox by SHA-256, in
a cluster of mode all. Use --verify --strict before you delete the originals.
--repair also sends what is missing or differs. It can replace newer files and
other senders' files. Do not use it if a program takes files out of the inbox.

The exit code is 0 if nothing is lacking. It is 1 if a file has failed or differs,
the timeout has passed, or the node cannot be reached. It is also 1 if the node
has left out an entry that your patterns do not exclude, such as a hidden file.`,
		Example: `  sudo bucket-relay wait
  sudo bucket-relay wait /srv/A --timeout 2h && echo arrived
  sudo bucket-relay wait /srv/exports --verify --strict`,
		Args: cobra.ArbitraryArgs,
	}
	timeout := cli.DurationFlag(cmd, "timeout", 0, "how long to wait; 0 means no limit")
	strict := cmd.Flags().Bool("strict", false, "fail if any entry is left out, even by your own patterns")
	verify := cmd.Flags().Bool("verify", false, "also compare each copied directory with its inboxes")
	repair := cmd.Flags().Bool("repair", false, "like --verify, and send what is missing or differs")
	processed := cmd.Flags().Bool("processed", true, "wait until the consumers have finished the files, where the inboxes report that")
	cli.NoCompletion(cmd, "timeout")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if *timeout < 0 {
			return cli.Usage(errors.New("--timeout must not be negative"))
		}
		w := &waiting{Call: c, line: console.NewLine(c.Stderr), shown: map[string]bool{}, earlier: map[string]httpapi.Account{}}
		w.asked = httpapi.Wait{Verify: *verify || *repair, Repair: *repair}
		if cmd.Flags().Changed("processed") {
			w.asked.Processed = processed
			w.awaitsJobs = *processed
		}
		if w.awaitsJobs && w.asked.Verify {
			return cli.Usage(errors.New("--processed cannot be combined with --verify or --repair"))
		}
		state, err := w.run(ctx, *timeout, *strict)
		result := waitResult{OK: err == nil, Directories: append([]httpapi.WaitedDirectory{}, state.Directories...)}
		if err != nil {
			result.Error = cli.Explain(err)
			w.showProblems(ctx, state)
		}
		if err != nil && w.awaitsJobs && ctx.Err() == nil {
			result.Failed, result.Failures = w.listFailures(ctx, state)
		}
		if w.awaitsJobs && w.states > 0 && ctx.Err() == nil {
			result.Renamed = w.listRenamed(ctx)
		}
		return cmp.Or(cli.Show(c, result, nil, w.print), err)
	})
}

// waitResult is the output of wait.
type waitResult struct {
	OK          bool                      `json:"ok"`
	Error       string                    `json:"error,omitempty"`
	Directories []httpapi.WaitedDirectory `json:"directories"`
	// Failed has the first files that have failed at their consumers, and Failures counts all.
	Failed   []httpapi.DeadFile `json:"failed,omitempty"`
	Failures int                `json:"failures,omitempty"`
	// Renamed has the inboxes that have renamed results.
	Renamed []renamedAt `json:"renamed,omitempty"`
}

// waiting is one run of wait.
type waiting struct {
	*cli.Call
	asked      httpapi.Wait // without the directories
	awaitsJobs bool         // the node awaits the outcomes of some directory
	line       *console.Line
	states     int             // received so far
	shown      map[string]bool // the problems that have been printed
	remedies   view.Remedies
	// earlier has the first account of each outbox, by path. The bar omits the files that were delivered by then.
	earlier map[string]httpapi.Account
}

// run returns the last state of the wait. The error is nil if that state counts as a success.
func (w *waiting) run(ctx context.Context, timeout time.Duration, isStrict bool) (httpapi.Waited, error) {
	state, err := w.follow(ctx, timeout)
	w.line.Erase()
	if err != nil {
		return state, err
	}
	return state, checkDelivered(state, isStrict)
}

// follow returns the last state of the wait. The error is nil if the node has ended the wait.
func (w *waiting) follow(ctx context.Context, timeout time.Duration) (httpapi.Waited, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if timeout > 0 {
		defer time.AfterFunc(timeout, func() { cancel(errTimeout) }).Stop()
	}
	silence := time.AfterFunc(maxSilence, func() { cancel(errSilent) })
	defer silence.Stop()
	state, err := w.request(ctx, func(state httpapi.Waited) {
		silence.Reset(maxSilence)
		w.noteJobs(state)
		w.showProgress(ctx, state)
	})
	w.noteJobs(state)
	switch {
	case err == nil:
		return state, nil
	case errors.Is(context.Cause(ctx), errTimeout) && slices.ContainsFunc(state.Directories, isComparing):
		return state, errors.New("the timeout has passed before all files were compared")
	case errors.Is(context.Cause(ctx), errTimeout) && w.awaitsJobs:
		return state, errors.New("the timeout has passed before all files were processed; the node keeps the jobs")
	case ctx.Err() != nil:
		return state, context.Cause(ctx)
	case w.states > 0:
		return state, errors.New("the node has stopped or the connection has broken; run the command again when the node is back")
	}
	return state, err
}

// request asks the node to wait for the directories that the arguments name.
func (w *waiting) request(ctx context.Context, progress func(httpapi.Waited)) (httpapi.Waited, error) {
	spools, err := w.Node.Spools(ctx)
	if err != nil {
		return httpapi.Waited{}, err
	}
	req := w.asked
	req.Directories = directoriesOf(w.Args, spools.Spools)
	return w.Node.Wait(ctx, req, progress)
}

// directoriesOf replaces each argument that leads to one of the node's directories with the node's path for it.
func directoriesOf(args []string, spools []httpapi.Spool) (dirs []string) {
	paths := make([]string, len(spools))
	for i, s := range spools {
		paths[i] = s.Path
		if s.Copy != nil {
			paths[i] = s.Copy.Path
		}
	}
	for _, arg := range args {
		absolute, _ := filepath.Abs(arg) // without it, the node rejects a relative path
		i := slices.Index(paths, absolute)
		if i < 0 { // only now, because another directory may hang
			i = slices.IndexFunc(paths, func(path string) bool { return isSameDirectory(arg, path) })
		}
		if i >= 0 && arg != "" {
			arg = paths[i]
		}
		dirs = append(dirs, arg)
	}
	return dirs
}

func isSameDirectory(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}

func (w *waiting) showProgress(ctx context.Context, state httpapi.Waited) {
	var sum httpapi.Account
	for _, d := range state.Directories {
		a := w.sinceStart(d)
		sum.Delivered += a.Delivered
		sum.DeliveredBytes += a.DeliveredBytes
		sum.Directories += a.Directories
		sum.ToGo += a.ToGo
		sum.ToGoBytes += a.ToGoBytes
		sum.SentBytes += a.SentBytes
		sum.BytesPerS += a.BytesPerS
		sum.LeftS = max(sum.LeftS, a.LeftS)
		sum.Counting = sum.Counting || a.Counting
	}
	w.states++
	if slices.ContainsFunc(state.Directories, isComparing) {
		if !w.JSON {
			w.showComparison(state)
		}
		return
	}
	if w.states%5 == 0 && sum.BytesPerS == 0 {
		w.showProblems(ctx, state)
	}
	if w.awaitsJobs {
		w.showJobs(state)
		return
	}
	if !w.JSON {
		sent, total := sum.Bytes()
		w.line.Show(float64(sent)/float64(max(total, 1)), func() string { return view.BriefProgress(sum) })
	}
}

// sinceStart returns the account of a directory, without the files that an outbox delivered before the wait.
func (w *waiting) sinceStart(d httpapi.WaitedDirectory) httpapi.Account {
	a := d.Account
	if d.Copied {
		return a
	}
	if first, isKnown := w.earlier[d.Path]; !isKnown || first.Delivered > a.Delivered { // a reload restarts the count
		w.earlier[d.Path] = a
	}
	a.Delivered -= w.earlier[d.Path].Delivered
	a.DeliveredBytes = max(0, a.DeliveredBytes-w.earlier[d.Path].DeliveredBytes)
	return a
}

// showProblems prints once why the unfinished directories make no progress.
func (w *waiting) showProblems(ctx context.Context, state httpapi.Waited) {
	if state.Outcome() == httpapi.WaitDelivered {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	spools, _ := w.Node.Spools(ctx) // the wait itself reports a node that fails
	for _, d := range state.Directories {
		i := slices.IndexFunc(spools.Spools, func(s httpapi.Spool) bool { return s.Name == d.Name })
		if i < 0 || d.Outcome == httpapi.WaitDelivered {
			continue
		}
		s := spools.Spools[i]
		problem := httpapi.ListedProblem{Kind: string(s.Kind), Name: s.Name}
		problem.SetCondition(s.Condition())
		w.showOnce(d.Path, problem)
		for _, files := range s.Waiting {
			if s.Reason == "" && !files.LeftOut && !w.shown[d.Path+files.Reason] {
				w.showOnce(d.Path, httpapi.ListedProblem{Reason: withSample(files)})
				w.shown[d.Path+files.Reason] = true
			}
		}
	}
}

// showOnce identifies a problem by its remedy, because a reason may contain a time.
func (w *waiting) showOnce(dir string, p httpapi.ListedProblem) {
	problem := dir + cmp.Or(p.Remedy, p.Reason)
	if p.Reason == "" || w.shown[problem] {
		return
	}
	w.shown[problem] = true
	reference := w.remedies.Refer(p)
	w.line.Above(w.Stderr, console.Printable(dir+": "+p.Reason+reference))
	if p.Remedy != "" && reference == "" {
		w.line.Above(w.Stderr, console.Wrap(w.Stderr, "  remedy: ", console.Printable(p.Remedy)))
	}
}

// checkDelivered returns the error for the last state of a wait.
func checkDelivered(state httpapi.Waited, isStrict bool) error {
	for _, d := range state.Directories {
		if d.Outcome == httpapi.WaitFailed && d.Verification != nil {
			return fmt.Errorf("%s is not verified: %s", d.Path, cmp.Or(d.Reason, "some files have failed"))
		}
		if d.Outcome == httpapi.WaitFailed && d.Processing != nil {
			return fmt.Errorf("%s is not processed: %s", d.Path, cmp.Or(d.Reason, "some files have failed"))
		}
		if d.Outcome == httpapi.WaitFailed {
			return fmt.Errorf("%s is not delivered: %s", d.Path, cmp.Or(d.Reason, "some files have failed"))
		}
	}
	for _, d := range state.Directories {
		isMissing := func(l httpapi.LeftOut) bool {
			isEmptied := l.Kind == "empty-directory" && !d.Copied // an outbox leaves the directories of its files behind
			return !isEmptied && l.Kind != "done-file"
		}
		if isStrict && slices.ContainsFunc(d.LeftOut, isMissing) {
			return fmt.Errorf("%s has entries that are left out, which --strict does not allow", d.Path)
		}
		if i := slices.IndexFunc(d.Lacking, isDiscarded); i >= 0 {
			files := console.Count(d.Lacking[i].Entries, "cancelled or discarded file", "cancelled or discarded files")
			return fmt.Errorf("%s is not complete: it has %s", d.Path, files)
		}
		if len(d.Lacking) > 0 {
			return fmt.Errorf("%s is not complete: the relay has left out entries such as %s; send or exclude them", d.Path, d.Lacking[0].Sample)
		}
		if isStrict && d.Verification != nil && hasChanged(d) {
			return fmt.Errorf("%s has files that have appeared or changed since they were compared, which --strict does not allow", d.Path)
		}
	}
	return nil
}

func isDiscarded(l httpapi.LeftOut) bool { return l.Kind == "discarded" }

func (w *waiting) print(out io.Writer, result waitResult) {
	var remedies view.Remedies
	for _, d := range result.Directories {
		a := d.Account
		a.BytesPerS = 0
		a.LeftS = 0
		if d.Verification != nil && len(d.Verification.Inboxes) > 0 {
			printVerified(out, d, w.asked.Repair)
		} else {
			fmt.Fprintf(out, "%s: %s\n", console.Printable(d.Path), view.Progress(a, d.Copied))
			if w.awaitsJobs && a.Jobs.Files() > 0 {
				fmt.Fprintf(out, "  jobs: %s\n", view.Jobs(a.Jobs))
			}
			if w.asked.Verify {
				fmt.Fprintf(out, "  %s\n", whyUnverified(d))
			}
		}
		if changed := countChanged(d); d.Outcome == httpapi.WaitDelivered && changed > 0 {
			fmt.Fprintf(out, "  %s appeared or changed during the wait\n", console.Count(changed, "file has", "files have"))
		}
		if text := view.LeftOut(d.LeftOut, &remedies); text != "" {
			fmt.Fprintf(out, "  %s\n", text)
		}
		if text := keptBothText(a.KeptBoth); text != "" {
			fmt.Fprintf(out, "  %s\n", text)
		}
		printLacking(out, d)
		printUnasked(out, d.Unasked)
		printProcessing(out, d)
	}
	printRenamed(out, result.Renamed)
	w.printFailures(out, result)
}

// printLacking omits the remedies that the line of the left-out entries has.
func printLacking(w io.Writer, d httpapi.WaitedDirectory) {
	for _, l := range d.Lacking {
		if slices.Contains(d.LeftOut, l) {
			continue
		}
		name := l.Sample
		if name == "" { // the scan has not named one, as after a restore of the directory
			name = console.Count(l.Entries, "file", "files")
		} else if l.Entries > 1 {
			name += fmt.Sprintf(" and %d more", l.Entries-1)
		}
		fmt.Fprintf(w, "  lacking: %s; %s\n", console.Printable(name), console.Printable(l.Remedy))
	}
}

// maxUnasked limits the inboxes that the text of a wait names.
const maxUnasked = 5

func printUnasked(w io.Writer, all []httpapi.UnaskedInbox) {
	for _, in := range all[:min(len(all), maxUnasked)] {
		fmt.Fprintf(w, "  could not ask the inbox %s whether it has lost files: %s\n", console.Printable(in.Name), console.Printable(in.Reason))
	}
	if more := len(all) - maxUnasked; more > 0 {
		fmt.Fprintf(w, "  could not ask %s; --json lists all\n", console.Count(more, "further inbox", "further inboxes"))
	}
}

// renamedTimeout limits the wait for the other nodes' inboxes, which only add a note.
const renamedTimeout = 3 * time.Second

// renamedAt says how many results an inbox has renamed since its node started.
type renamedAt struct {
	Node    string `json:"node,omitempty"`
	Cluster string `json:"cluster"`
	httpapi.RenamedResults
}

// listRenamed returns the inboxes that have renamed results. A site knows only its own inboxes.
func (w *waiting) listRenamed(ctx context.Context) (all []renamedAt) {
	bounded, cancel := context.WithTimeout(ctx, renamedTimeout)
	defer cancel()
	spools, err := w.Node.SpoolsOfAll(bounded)
	if err != nil {
		spools, _ = w.Node.Spools(ctx) // the wait has reported a node that does not respond
	}
	nodes := spools.Nodes
	if len(nodes) == 0 {
		nodes = []httpapi.NodeSpools{{Spools: spools.Spools}}
	}
	for _, node := range nodes {
		for _, s := range node.Spools {
			if s.Inbox != nil && s.Inbox.RenamedResults.Files > 0 {
				all = append(all, renamedAt{Node: node.Name, Cluster: s.Inbox.Cluster, RenamedResults: s.Inbox.RenamedResults})
			}
		}
	}
	return all
}

func printRenamed(out io.Writer, all []renamedAt) {
	for _, r := range all {
		inbox := r.Cluster
		if r.Node != "" {
			inbox = httpapi.CollectorName(r.Cluster, r.Node)
		}
		fmt.Fprintf(out, "\nthe inbox %s has renamed %s since its start, because the name was in use; the last is %s, a result of %s\n",
			console.Printable(inbox), console.Count(int(r.Files), "result", "results"), console.Printable(r.PublishedAs), console.Printable(r.Input))
	}
}
