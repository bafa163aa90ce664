package each

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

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
	if err != nil {
		return s, ignoreMissing(err)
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
func newTallyWriter(dir disk.Dir, cfg Config, recordsDone bool, failed *failedFiles) *tallyWriter {
	last, _, _ := connector.ReadReport[Tally](dir, servedFile) // a damaged tally starts again at zero
	t := &tallyWriter{dir: dir, arrivals: map[string]time.Time{}}
	t.tally = Tally{
		Finished:      last.Finished,
		Dropped:       last.Dropped,
		Slots:         cfg.Parallel,
		SendsErrors:   cfg.SendErrors,
		RecordsDone:   recordsDone,
		MayDrop:       cfg.Empty == EmptyDrop,
		KeepsVersions: cfg.keepsVersions(),
	}
	if len(cfg.Command) > 0 {
		t.tally.Program = connector.Truncate(filepath.Base(cfg.Command[0]), maxProgramBytes)
	}
	if cfg.Out != "" {
		realOut, _ := safepath.RealPath(cfg.Out) // the first attempt reports a missing directory
		t.tally.Out = connector.Truncate(cfg.Out, maxTallyPathBytes)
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
