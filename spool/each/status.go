package each

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/remote"
)

const (
	// statusBytes is the size of the status file. It never changes, so an update needs no free space.
	statusBytes = 4096
	// maxLineBytes bounds the reason and the remedy, so that both fit with the cause.
	maxLineBytes = statusBytes/2 - 32
)

// Blocker is a cause that keeps a running process from making progress. The zero value means none.
// Every client of the node may read it, so it never contains a command's output.
type Blocker struct {
	spool.Condition
	Cause remote.Cause // empty unless a Destination has failed
}

// newBlocker returns a Blocker that is waiting if its cause is transient, and otherwise stuck.
func newBlocker(cause remote.Cause, reason, remedy string) Blocker {
	if cause.IsTransient() {
		return Blocker{spool.Waiting(reason, remedy), cause}
	}
	return Blocker{spool.Stuck(reason, remedy), cause}
}

// diskBlocker describes a failed operation on the inbox, the journal or the outbox.
func diskBlocker(err error) Blocker {
	return Blocker{Condition: spool.Stuck(err.Error(), "free up space on that disk, or repair the directory or its permissions")}
}

// attemptBlocker describes an attempt whose decision is isBlocked.
func (r *runner) attemptBlocker(e commandResult) Blocker {
	switch {
	case r.cfg.To != nil:
		return failureBlocker(e.err)
	case e.outputFailed && r.cfg.Out == "":
		return Blocker{Condition: spool.Stuck(e.err.Error(), "free up space where the standard output of `each` goes, or restart `each` with a writable one")}
	case e.code == exitNotFound:
		return Blocker{Condition: spool.Stuck("the command exits with 127 (not found)", "install the missing program or correct PATH; the standard error of `each` names the program")}
	case e.code == exitNotExecutable:
		return Blocker{Condition: spool.Stuck("the command exits with 126 (not executable)", "make the program executable for the user of `each`; the standard error of `each` names the program")}
	case e.startFailed:
		return Blocker{Condition: spool.Stuck("cannot start the command: "+e.err.Error(), "install the program and make it executable for the user of `each`")}
	}
	return diskBlocker(e.err)
}

// status publishes the oldest active blocker in the status file. It is safe for concurrent use.
type status struct {
	dir         string // the journal
	reportError func(error)

	mu     sync.Mutex // guards active, and is held while the file is written
	active []*Blocker
}

// reset allocates the status file and erases the blocker of an earlier process.
func (s *status) reset() {
	_ = s.writeLocked() // no attempt runs yet; set tries again and reports the error
}

// set activates, changes or clears one blocker. Each caller owns a Blocker variable and passes its
// address as current, and set assigns b to it. When the cause is gone, the caller must call set
// again with the zero Blocker. set writes the status file only after a change.
func (s *status) set(current *Blocker, b Blocker) {
	if *current == b {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if *current == (Blocker{}) {
		s.active = append(s.active, current)
	}
	if *current = b; b == (Blocker{}) {
		s.active = slices.DeleteFunc(s.active, func(p *Blocker) bool { return p == current })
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
	return overwrite(s.dir, statusFile, text)
}

// reportBytes is the constant size of the files blocked and retries. Five names fit, even if JSON
// escapes all their bytes.
const reportBytes = 8192

// writeReport overwrites a file of the journal with JSON for the node.
func writeReport(each disk.Dir, name string, report any) error {
	text, err := json.Marshal(report)
	if err != nil {
		return err
	}
	return overwrite(each.Path(), name, append(text, bytes.Repeat([]byte("\n"), max(0, reportBytes-len(text)))...))
}

// readReport returns a report of the process that holds the journal. It ignores the file of a process
// that has ended, and a file that was read while it was being overwritten.
func readReport[T comparable](each disk.Dir, name string) (T, error) {
	var report, none T
	text, err := disk.ReadSmall(each, name, reportBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil || json.Unmarshal(text, &report) != nil || report == none {
		return none, err
	}
	if running, err := isRunning(each); !running {
		return none, err
	}
	return report, nil
}

// overwrite writes text at the start of a file, which it creates if necessary.
func overwrite(dir, name string, text []byte) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err == nil {
		_, err = f.Write(text)
		err = errors.Join(err, f.Close())
	}
	return errors.Join(err, root.Close())
}

func oneLine(text string) string { return truncate(strings.ReplaceAll(text, "\n", "; "), maxLineBytes) }

func truncate(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "?")
}

// readBlocker returns the blocker of the process that holds the journal. It ignores the status file
// of a process that has ended.
func readBlocker(each disk.Dir) (Blocker, error) {
	text, err := disk.ReadSmall(each, statusFile, statusBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return Blocker{}, nil
	}
	reason, remedy, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	if err != nil || reason == "" {
		return Blocker{}, err
	}
	if running, err := isRunning(each); !running {
		return Blocker{}, err
	}
	remedy, cause, _ := strings.Cut(remedy, "\n")
	return newBlocker(remote.Cause(cause), reason, remedy), nil
}
