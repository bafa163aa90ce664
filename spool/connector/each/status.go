package each

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// statusBytes is the size of the status file. It never changes, so an update needs no free space.
	statusBytes = 4096
	// maxLineBytes bounds the reason and the remedy, so that both fit with the cause.
	maxLineBytes = statusBytes/2 - 32
	// allNotesByte is the last byte of the status file if every tracked file in the journal has its note. A
	// journal of version 0.4.0 or earlier lacks it until a runner has added the notes.
	allNotesByte = '\t'
)

// attemptBlocker describes an attempt whose verdict is verdictBlocked.
func (r *runner) attemptBlocker(end commandResult) connector.Blocker {
	switch {
	case r.cfg.To != nil:
		return connector.BlockerOf(end.err)
	case end.outputFailed && r.cfg.Out == "":
		return connector.Blocker{Condition: spool.Stuck("", end.err.Error(), "free up space where the standard output of `each` goes, or restart `each` with a writable one")}
	case errors.Is(end.err, command.ErrLineEndings):
		return connector.BlockerOf(end.err)
	case end.code == exitNotFound:
		return connector.Blocker{Condition: spool.Stuck("", "the command exits with 127 (not found)", "install the missing program or correct PATH; "+r.cfg.Service.log()+" names the program")}
	case end.code == exitNotExecutable:
		return connector.Blocker{Condition: spool.Stuck("", "the command exits with 126 (not executable)", "make the program executable for the user of `each`; "+r.cfg.Service.log()+" names the program")}
	case end.startFailed:
		return connector.Blocker{Condition: spool.Stuck("", "cannot start the command: "+end.err.Error(), message.BySystem(
			"install the program and make it executable for the user of `each`",
			`install the program; start a script other than a batch file with its interpreter, as in: powershell -File D:\Tools\import.ps1 "{}"`))}
	}
	return connector.BlockerOf(end.err)
}

// status publishes the oldest active blocker in the status file. It is safe for concurrent use.
type status struct {
	dir         string // the journal
	reportError func(error)

	mu          sync.Mutex // guards active, and is held while the file is written
	active      []*connector.Blocker
	hasAllNotes bool // see allNotesByte; changes only before the first attempt
}

// hasAllNotes reports whether the status file ends with allNotesByte.
func hasAllNotes(each disk.Dir) (bool, error) {
	text, err := disk.ReadSmall(each, statusFile, statusBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return len(text) == statusBytes && text[statusBytes-1] == allNotesByte, err
}

// confirmNotes adds allNotesByte to the status file.
func (s *status) confirmNotes() {
	if !s.hasAllNotes {
		s.hasAllNotes = true
		s.reset()
	}
}

// reset allocates the status file and erases the blocker of an earlier process.
func (s *status) reset() {
	_ = s.writeLocked() // no attempt runs yet; set tries again and reports the error
}

// set activates, changes or clears one blocker. Each caller owns a Blocker variable and passes its
// address as current, and set assigns b to it. When the cause is gone, the caller must call set
// again with the zero Blocker. set writes the status file only after a change.
func (s *status) set(current *connector.Blocker, b connector.Blocker) {
	if *current == b {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if *current == (connector.Blocker{}) {
		s.active = append(s.active, current)
	}
	*current = b
	if b == (connector.Blocker{}) {
		s.active = slices.DeleteFunc(s.active, func(p *connector.Blocker) bool { return p == current })
	}
	if err := s.writeLocked(); err != nil {
		s.reportError(fmt.Errorf("cannot report the status to the node: %w", err))
	}
}

// writeLocked overwrites the status file in place. It needs no sync, because the content is ignored
// once this process has ended.
func (s *status) writeLocked() error {
	text := bytes.Repeat([]byte("\n"), statusBytes)
	if len(s.active) > 0 {
		copy(text, oneLine(s.active[0].Reason)+"\n"+oneLine(s.active[0].Remedy)+"\n"+string(s.active[0].Cause))
	}
	if s.hasAllNotes {
		text[statusBytes-1] = allNotesByte
	}
	return connector.Overwrite(s.dir, statusFile, text)
}

// readReport returns a report of the process that holds the journal. It ignores the file of a process
// that has ended, and a file that was read while it was being overwritten.
func readReport[T comparable](each disk.Dir, name string) (T, error) {
	var none T
	report, _, err := connector.ReadReport[T](each, name)
	if report == none {
		return none, err
	}
	if running, err := connector.IsRunning(each); !running {
		return none, err
	}
	return report, nil
}

func oneLine(text string) string {
	return connector.Truncate(strings.ReplaceAll(text, "\n", "; "), maxLineBytes)
}

// readBlocker returns the blocker of the process that holds the journal. It ignores the status file
// of a process that has ended.
func readBlocker(each disk.Dir) (connector.Blocker, error) {
	text, err := disk.ReadSmall(each, statusFile, statusBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return connector.Blocker{}, nil
	}
	reason, rest, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	if err != nil || reason == "" {
		return connector.Blocker{}, err
	}
	if running, err := connector.IsRunning(each); !running {
		return connector.Blocker{}, err
	}
	remedy, cause, _ := strings.Cut(rest, "\n")
	return connector.NewBlocker(remote.Cause(cause), reason, remedy), nil
}

// servedFile holds the Tally. It outlasts the runner, and marks the inbox as served until [Retire] removes it.
const servedFile = "served"

// maxTallyPathBytes keeps a Tally within connector.ReportBytes, even if JSON escapes every byte of its paths.
const maxTallyPathBytes = 600

// maxProgramBytes does the same for the name of a program.
const maxProgramBytes = 48

// Tally is what the runners of an inbox have done, as of the last checkInterval.
type Tally struct {
	Finished   int64  `json:"finished"`              // the inputs that have succeeded
	Dropped    int64  `json:"dropped,omitempty"`     // the finished files that had no output; see [EmptyDrop]
	LastFailed bool   `json:"last_failed,omitempty"` // the latest attempt has failed
	Streak     Streak `json:"streak,omitzero"`
	Slots      int    `json:"slots,omitempty"` // Config.Parallel
	// Program is the base name of the command's program. The arguments may have secrets.
	Program string `json:"program,omitempty"`
	// SendsErrors is [Config.SendErrors].
	SendsErrors bool `json:"sends_errors,omitempty"`
	// RecordsDone is set by a runner that keeps the log done. A runner of version 0.12.0 or earlier clears it.
	RecordsDone bool `json:"records_done,omitempty"`
	// MayDrop is set with [EmptyDrop].
	MayDrop bool `json:"may_drop,omitempty"`
	// KeepsVersions is set if the runner itself replaces the results of a copied file in Out.
	KeepsVersions bool `json:"versions,omitempty"`
	// HasEnded is set if the last runner was no service, and has ended on request. It may be scheduled to run again.
	HasEnded bool `json:"has_ended,omitempty"`
	// SkipsSubdirectories is set while senders may deliver into a subdirectory that the runner skips.
	SkipsSubdirectories bool `json:"skips_subdirectories,omitempty"`
	// Oldest is the hash of the input that arrived first, and Arrived is when it did. The rename out of the inbox
	// erases that time from the file itself.
	Oldest  string    `json:"oldest,omitempty"`
	Arrived time.Time `json:"arrived,omitzero"`
	// Out is [Config.Out], and RealOut is the same directory without symbolic links.
	Out     string `json:"out,omitempty"`
	RealOut string `json:"real_out,omitempty"`
}

// Serving says whether an inbox has a runner. The zero value describes an inbox that never had one.
type Serving struct {
	IsRunning bool
	// IsExpected is set from the start of a runner until [Retire].
	IsExpected bool
	Tally
}

// Serving returns the state of the inbox's runner.
func (w *Watch) Serving() (s Serving, err error) {
	d, err := w.open()
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	s.IsRunning, err = connector.IsRunning(d.each)
	if err != nil {
		return s, err
	}
	if _, err := d.each.Stat(servedFile); errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	tally, isWhole, err := connector.ReadReport[Tally](d.each, servedFile)
	if isWhole {
		w.tally = tally
	}
	s.IsExpected = true
	s.Tally = w.tally
	return s, err
}

// Retire durably records that an inbox expects no runner any more, and reports whether it has expected one. It fails
// while a runner is active, and changes no input.
func Retire(inbox string) (wasExpected bool, err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, withPermissionRemedy(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	isRunning, err := connector.IsRunning(d.each)
	if err != nil {
		return false, withPermissionRemedy(err)
	}
	if isRunning {
		return false, fmt.Errorf("'each' is still running for %s; end that process, and repeat the command", inbox)
	}
	err = d.each.Remove(servedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, withPermissionRemedy(err)
	}
	return true, d.each.Sync()
}

// Expect durably marks an inbox as served, as the start of a runner does. It returns [spool.ErrLocked] while a runner is active.
func Expect(inbox string) (err error) {
	s, err := openStore(inbox, disk.Open)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.beginDoneLog(); err != nil {
		return err
	}
	if err := connector.WriteReport(s.each, servedFile, Tally{RecordsDone: true}); err != nil {
		return err
	}
	return s.each.Sync()
}

// tallyWriter keeps the Tally of a runner. Only the runner's own goroutine uses it.
type tallyWriter struct {
	dir      disk.Dir
	tally    Tally
	written  *Tally               // nil before the first write
	arrivals map[string]time.Time // of at most maxFailedFiles inputs, by path
}

// newTallyWriter continues the Tally of the previous runner, which has left the failed files. Only the oldest of them
// keeps its time of arrival. The node ages the others from their first failure.
func newTallyWriter(dir disk.Dir, out string, failed *failedFiles) *tallyWriter {
	last, _, _ := connector.ReadReport[Tally](dir, servedFile) // a damaged tally starts again at zero
	t := &tallyWriter{dir: dir, tally: Tally{Finished: last.Finished, Dropped: last.Dropped}, arrivals: map[string]time.Time{}}
	if out != "" {
		realOut, _ := safepath.RealPath(out) // the first attempt reports a missing directory
		t.tally.Out = connector.Truncate(out, maxTallyPathBytes)
		t.tally.RealOut = connector.Truncate(realOut, maxTallyPathBytes)
	}
	for path := range failed.files { // no attempt runs yet
		if workName(path) == last.Oldest {
			t.arrivals[path] = last.Arrived
		}
	}
	return t
}

func (t *tallyWriter) begin(in *input) {
	_, isKnown := t.arrivals[in.path]
	if !isKnown && !in.arrived.IsZero() && len(t.arrivals) < maxFailedFiles {
		t.arrivals[in.path] = in.arrived
	}
}

func (t *tallyWriter) record(res Result) {
	if res.Outcome == PutBack {
		return
	}
	if res.Outcome == Abandoned {
		t.forget(res.Name)
		return
	}
	t.tally.LastFailed = res.Outcome != Done
	if res.Outcome == Done {
		t.tally.Finished++
	}
	if res.IsDropped {
		t.tally.Dropped++
	}
	if res.Outcome != Retry {
		delete(t.arrivals, res.Name)
	}
}

// forget records that an input has left the journal without an attempt.
func (t *tallyWriter) forget(path string) { delete(t.arrivals, path) }

// forgetInputs records that the journal has no input.
func (t *tallyWriter) forgetInputs() { clear(t.arrivals) }

// write writes the Tally if it has changed.
func (t *tallyWriter) write() error {
	next := t.tally
	oldest := ""
	for path, arrived := range t.arrivals {
		winsTie := arrived.Equal(next.Arrived) && path < oldest
		if oldest == "" || arrived.Before(next.Arrived) || winsTie {
			oldest = path
			next.Arrived = arrived
		}
	}
	if oldest != "" {
		next.Oldest = workName(oldest)
	}
	if t.written != nil && *t.written == next {
		return nil
	}
	if err := connector.WriteReport(t.dir, servedFile, next); err != nil {
		return err
	}
	t.written = &next
	return nil
}

func (r *runner) writeTally() {
	if err := r.tally.write(); err != nil {
		r.reportOnce("cannot report the finished files to the node: "+err.Error(), servedFile)
	}
}

// writeLastTally writes the Tally of a runner that ends on request.
func (r *runner) writeLastTally() {
	r.tally.tally.HasEnded = r.cfg.Service == Service{}
	r.writeTally()
}

// forgetEnd clears [Tally.HasEnded], so that a runner that fails during its start counts as crashed.
func (r *runner) forgetEnd() {
	last, _, _ := connector.ReadReport[Tally](r.store.each, servedFile) // a damaged tally records no end
	if !last.HasEnded {
		return
	}
	last.HasEnded = false
	if err := connector.WriteReport(r.store.each, servedFile, last); err != nil {
		r.reportOnce("cannot report the start to the node: "+err.Error(), servedFile)
	}
}
