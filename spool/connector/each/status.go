package each

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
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
