package sendcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/send"
)

const sendWaitHelp = `For a pool of workers, or with --wait, the command then waits until the files are
processed. Leave them unchanged until it ends. --wait needs inboxes that 'each'
serves, or that have the option processed.

If several of these exit codes apply, the command uses the lowest one above 0:
  0  Every file was delivered, and also processed if the command has waited.
  1  A file was not delivered or was lost, or a signal has ended the command.
  2  The command line is invalid.
  3  A file has failed at its consumer, or was discarded.
  4  The files were delivered, but the outcome of one is not known.
  5  --wait does not work with one of the inboxes. Nothing was sent.`

// The exit codes of send --wait beyond the common ones.
const (
	exitNotProcessed    = 3
	exitOutcomeUnknown  = 4
	exitNotAcknowledged = 5
)

// checkWait returns an error if a collector that would receive a file cannot report on it.
func checkWait(ctx context.Context, sender *send.Sender, s *sendProgress) error {
	unable := sender.CheckWait(ctx, s.Args)
	if len(unable) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(unable)) {
		fmt.Fprintf(s.Stderr, "%s: %s\n", s.collectorName(id), cli.Explain(unable[id]))
	}
	return cli.WithExitCode(fmt.Errorf("nothing was sent, because --wait does not work with %s", console.Count(len(unable), "inbox", "inboxes")), exitNotAcknowledged)
}

// isJob reports whether a worker has taken a file, and says so if the command cannot find that out.
func isJob(ctx context.Context, sender *send.Sender, s *sendProgress, r send.Result) bool {
	isJob, err := sender.IsJob(ctx, r)
	if err != nil {
		s.line.Above(s.Stderr, fmt.Sprintf("%s: cannot wait until it is processed: %s", console.Printable(r.File), console.Printable(cli.Explain(err))))
	}
	return isJob
}

// sendAndWait sends the files, waits until the files that s.awaits selects are processed, and returns the command's result.
func sendAndWait(ctx context.Context, sender *send.Sender, s *sendProgress, timeout time.Duration) error {
	err := sendFiles(ctx, sender, s)
	if len(s.sent) == 0 {
		return err
	}
	w := &waitProgress{sendProgress: s, since: time.Now(), files: len(s.sent)}
	if s.arrived < len(s.Args) {
		w.exitCode = 1
	}
	sender.Wait(ctx, s.sent, timeout, w, w.recordResult)
	s.line.Erase()
	if !s.JSON && len(s.Args) > 1 {
		fmt.Fprintf(s.Stderr, "%d of %s processed\n", w.processed, console.Count(len(s.Args), "file", "files"))
	}
	switch {
	case s.err != nil || w.exitCode == 0:
		return s.err
	case ctx.Err() != nil:
		return cli.ErrShown
	}
	return cli.WithExitCode(cli.ErrShown, w.exitCode)
}

// waitProgress shows the progress of a wait. It implements send.WaitProgress and is safe for concurrent use.
type waitProgress struct {
	*sendProgress
	since time.Time
	files int

	// Only the goroutine that calls Wait uses the fields below.
	shown     int // the number of waiting files in the last progress line
	processed int // files
	exitCode  int
}

// Waiting shows the progress line. It skips an unchanged line, which would fill a log during a long wait.
func (w *waitProgress) Waiting(files int) {
	if files == w.shown {
		return
	}
	w.line.Show(float64(w.files-files)/float64(w.files), func() string {
		w.shown = files
		return fmt.Sprintf("waiting for %d of %s to be processed", files, console.Count(w.files, "file", "files"))
	})
}

// QueryFailed prints why a collector cannot be queried.
func (w *waitProgress) QueryFailed(collector string, err error) {
	w.line.Above(w.Stderr, fmt.Sprintf("%s: %s; still waiting", w.collectorName(collector), console.Printable(cli.Explain(err))))
}

// Resending prints why a file is sent again.
func (w *waitProgress) Resending(file, collector, cause string) {
	w.line.Above(w.Stderr, fmt.Sprintf("%s: %s: %s; sending the file again as a possible duplicate", console.Printable(file), w.collectorName(collector), cause))
}

// Ended prints the outcome for one copy of a file.
func (w *waitProgress) Ended(file string, p send.Processing) {
	if w.JSON && p.State == send.Processed {
		return
	}
	at := w.collectorName(p.Collector)
	waited := console.Took(time.Since(w.since))
	out := w.Stderr
	var text string
	switch p.State {
	case send.Processed:
		text = fmt.Sprintf("processed at %s after %s", at, waited)
		out = w.Stdout
	case send.Pending:
		text = fmt.Sprintf("delivered to %s, but not reported as processed after %s", at, waited)
	case send.Unknown:
		text = fmt.Sprintf("delivered to %s, but the outcome is unknown", at)
	case send.Failed, send.Discarded, send.Lost:
		text = fmt.Sprintf("%s at %s", p.State, at)
	}
	if p.Reason != "" {
		text += ": " + console.Printable(p.Reason)
	}
	w.line.Above(out, console.Printable(file)+": "+text)
}

// recordResult counts a file whose wait has ended, and prints its line of JSON.
func (w *waitProgress) recordResult(r send.Result) {
	code := exitCodeOf(r)
	if code == 0 {
		w.processed++
	}
	w.exitCode = lowestFailure(w.exitCode, code)
	if w.JSON {
		w.line.Erase()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.printJSONLocked(r)
	}
}

// exitCodeOf returns the exit code of send --wait for one file.
func exitCodeOf(r send.Result) (code int) {
	if !r.Arrived() {
		return 1
	}
	for _, p := range r.Processing {
		switch p.State {
		case send.Processed:
		case send.Lost:
			return 1
		case send.Failed, send.Discarded:
			code = exitNotProcessed
		case send.Pending, send.Unknown:
			code = lowestFailure(code, exitOutcomeUnknown)
		}
	}
	return code
}

// lowestFailure returns the lower of two exit codes that is not 0, or 0 if both are.
func lowestFailure(a, b int) int {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
