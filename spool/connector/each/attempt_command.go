package each

import (
	"errors"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

// slowCommandTime is how long a command may run before the runner reports it.
const slowCommandTime = 15 * time.Minute

// errNoOutput is returned for a command that has succeeded without output, if that counts as a failure.
var errNoOutput = errors.New("the command exited with 0")

// runFor runs the command for a file and publishes what it writes. The caller must then release the input's slot,
// and call closeScratch and closeOutput.
func (r *runner) runFor(in *input, log *command.Log, res *Result) (verdict, commandResult) {
	defer time.AfterFunc(slowCommandTime, func() {
		r.reportError(fmt.Errorf("%q: the command has been running for %s; use --timeout to end commands that hang", in.path, slowCommandTime))
	}).Stop()
	err := r.begin(in)
	if errors.Is(err, spool.ErrName) {
		return verdictRejected, commandResult{err: err}
	}
	if err != nil {
		return verdictBlocked, commandResult{err: err}
	}
	wasInputEmpty := in.output != nil && in.isEmpty() // the command may change its input
	end := r.runWith(in, log)
	if in.scratch != nil {
		end = end.withSpaceError(r.store.fullDisk.check(in.scratch.parent, in.scratch.fullDiskMark))
	}
	if in.isAbandoned() { // a terminated command may exit with 0
		end.err = cache.ErrAbandoned
		return verdictFailed, end
	}
	if v := classify(end); v != verdictDone || in.output == nil {
		return v, end
	}
	r.slots.release(in)         // see slots.acquire
	if in.checkInput() == nil { // once the input is removed, recovery would keep the directory
		r.closeScratch(in, true)
	}
	end.err = r.finishOutput(in, wasInputEmpty, res)
	if res.IsDropped && log.Text() != "" { // a shell pipe can fail and still exit with 0
		r.reportError(fmt.Errorf("%q is removed without an output: the command exited with 0, but wrote %q to %s", in.path, log.LastLine(), r.cfg.logStreams()))
	}
	switch {
	case end.err == nil:
		return verdictDone, end
	case errors.Is(end.err, errNoOutput), errors.Is(end.err, errInvalidResult), errors.Is(end.err, errFillsDisk):
		return verdictFailed, end
	case errors.Is(end.err, spool.ErrName):
		return verdictRejected, end
	}
	end.err = fmt.Errorf("cannot store the command's output: %w", end.err)
	return verdictBlocked, end
}

// begin makes an attempt durable before it starts, and creates its scratch directory and its output.
func (r *runner) begin(in *input) (err error) {
	if err := in.saveTag(); err != nil {
		return err
	}
	if err := in.saveChecksum(); err != nil {
		return err
	}
	if r.cfg.Scratch {
		if err := r.createScratch(in); err != nil {
			return err
		}
	}
	if err := in.dir.Sync(); err != nil || r.cfg.Out == "" {
		return err
	}
	in.output, err = r.createOutput(in)
	return err
}

// runWith runs the command, and sends its standard output to the place that the configuration has for it.
func (r *runner) runWith(in *input, log *command.Log) commandResult {
	stderr := &command.Stream{Log: log, To: r.cfg.Stderr, IsStderr: true}
	if in.output != nil {
		switch out := in.output.content.(type) {
		case *stream:
			end := r.run(in, nil, out, stderr)
			return end.withWriteError(out.writeErr)
		case *results:
			end := r.run(in, out, &command.Stream{Log: log, To: r.cfg.Stderr}, stderr)
			return end.withSpaceError(out.checkSpace())
		}
	}
	stdout := &command.Stream{Log: log, To: r.cfg.Stdout, IsResult: true}
	end := r.run(in, nil, stdout, stderr)
	if errors.Is(end.err, command.ErrOutputLeftOpen) {
		end.err = nil // the command itself succeeded, and all of its own output was copied
	}
	hasResult := end.err == nil && stdout.Err == nil && stdout.IsWritten
	if hasResult && r.cfg.SyncStdout != nil {
		stdout.Err = r.cfg.SyncStdout()
	}
	return end.withWriteError(stdout.Err)
}

// finishOutput publishes the output of a successful command. Config.Empty decides about an empty one.
func (r *runner) finishOutput(in *input, wasInputEmpty bool, res *Result) error {
	out := in.output
	isEmpty, err := out.content.inspect()
	if err != nil {
		return err
	}
	if results, hasResults := out.content.(*results); hasResults && !isEmpty {
		r.store.logPublication(results.plan(), r.reportError)
	}
	keepsEmpty := wasInputEmpty && r.cfg.KeepEmpty
	switch {
	case !isEmpty || keepsEmpty:
		if err := r.publishOutput(in, out); err != nil {
			return err
		}
	case r.cfg.Empty == EmptyFail:
		return fmt.Errorf("%w, but %s (--empty drop allows that)", errNoOutput, r.cfg.withoutOutput())
	default:
		res.IsDropped = true
		res.droppedEmpty = wasInputEmpty && !r.cfg.HasResults
	}
	res.describeOutput(out)
	if res.IsDropped || res.Results > 0 {
		p := out.describe(out.published)
		r.store.logPublication(p, r.reportError)
		r.unsent.add(p)
	}
	return nil
}

// describeOutput sets the fields that say what an output has published.
func (res *Result) describeOutput(out *output) {
	if _, hasResults := out.content.(*results); hasResults {
		res.Results = out.published.files
		res.PublishedAs = out.published.renamed
		return
	}
	if out.published.files > 0 {
		res.PublishedAs = out.published.names[0]
		res.isSystemEntry = connector.IsSystemEntry(res.PublishedAs, false) && out.isInNodeOutbox()
	}
}
