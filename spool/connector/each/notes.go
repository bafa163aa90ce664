package each

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// noteKind is the first word of a note. A kind that this version does not know counts as pending.
type noteKind string

const (
	notePending   noteKind = ""          // an empty file needs no data block and no sync of its own
	noteFailed    noteKind = "failed"    // the file is a dead letter
	noteDiscarded noteKind = "discarded" // the file was removed without a successful attempt
	noteOutput    noteKind = "output"    // the input is done, and its output is in an outbox
	noteLost      noteKind = "lost"      // like noteOutput, but the link to the output is missing
	noteRequested noteKind = "requested" // the file was lost, and its sender is to deliver it again
	noteChanged   noteKind = "changed"   // like noteFailed, but the next query makes the sender deliver the file again
)

// maxNoteBytes exceeds the size of a note with the longest paths.
const maxNoteBytes = 1 << 14

// note records the state of a tracked file that is neither in the inbox nor in try/1.
type note struct {
	kind noteKind
	// detail is the Why.Code for noteFailed, and the path of the staging directory for noteOutput and noteLost.
	detail string
	path   string // for noteOutput and noteLost, the name of the placeholder if the output is lost
}

func (n note) hasOutput() bool { return n.kind == noteOutput || n.kind == noteLost }

// readNote returns fs.ErrNotExist if there is no such note.
func readNote(notes disk.Dir, name string) (note, error) {
	text, err := disk.ReadSmall(notes, name, maxNoteBytes)
	kind, detail, _ := strings.Cut(strings.TrimSuffix(string(text), "\n"), " ")
	detail, path, _ := strings.Cut(detail, "\x00")
	return note{noteKind(kind), detail, path}, err
}

// writeNote durably creates or replaces a note. It does nothing if name is empty. Every user who may
// enter the directory may read the note, because both the node and the runner write and read notes.
func writeNote(notes disk.Dir, name string, n note) error {
	if name == "" {
		return nil
	}
	if n.kind != notePending {
		text := string(n.kind) + " " + n.detail
		if n.path != "" {
			text += "\x00" + n.path
		}
		return disk.ReplaceFile(notes, name, []byte(text+"\n"), 0o644)
	}
	st, err := notes.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return createPendingNote(notes, name)
	case err != nil:
		return err
	case st.Size > 0:
		return disk.ReplaceFile(notes, name, nil, 0o644)
	}
	return notes.Sync() // the note is pending already, but may not be durable
}

func createPendingNote(notes disk.Dir, name string) error {
	f, err := notes.Create(name, 0o644)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return notes.Sync()
}

// writeNoteOf writes the note of an input that is about to leave try/ without success. It then durably
// removes the saved tag, because recovery takes a saved tag without its input for a lost file.
func (s *store) writeNoteOf(in *input, n note) error {
	in.identify()
	if in.isUnreadable { // the input may have a tracking id, so the note is named after its path
		return writeNote(s.notes, workName(in.path), note{})
	}
	in.restoreTag() // stores a substitute id or a new file id
	if in.trackingID() == "" {
		return nil
	}
	if err := writeNote(s.notes, string(in.trackingID()), n); err != nil {
		return err
	}
	if err := in.removeSavedTag(); err != nil {
		return err
	}
	return in.dir.Sync() // also if a killed runner has removed the tag
}

// recordSuccess updates the note of an input that is done, and then removes its saved tag. It must
// succeed before the input is removed, and may be called again.
func (s *store) recordSuccess(in *input) error {
	if in.isRecordedDone {
		return nil
	}
	if in.trackingID() == "" {
		return s.recordUntracked(in)
	}
	s.removeDiscardedSubstitute(in.path)
	if err := s.replaceNoteOf(in); err != nil {
		return err
	}
	if err := in.removeSavedTag(); err != nil {
		return err
	}
	// A command may have removed its input durably. The saved tag must not return after a power cut then.
	if in.hasSavedTag && in.checkInput() != nil {
		if err := in.dir.Sync(); err != nil {
			return err
		}
	}
	in.isRecordedDone = true
	return nil
}

// replaceNoteOf durably removes the note of a tracked input, or replaces it with in.successNote.
func (s *store) replaceNoteOf(in *input) error {
	name := string(in.trackingID())
	if in.successNote.hasOutput() {
		return writeNote(s.notes, name, in.successNote)
	}
	if err := s.recordDone(in.trackingID()); err != nil {
		return err
	}
	err := s.notes.Remove(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil {
		in.hadNote = true // if the sync fails, the next call finds no note but must still sync
	}
	if !in.hadNote {
		return nil
	}
	return s.notes.Sync()
}

// failureClass returns the spool.Processing.Reason for a Why.Code.
func failureClass(code string) string {
	if number, ok := strings.CutPrefix(code, "exit-"); ok && len(number) <= 3 && strings.Trim(number, "0123456789") == "" {
		return "exit code " + number
	}
	switch code {
	case "timeout":
		return "timeout"
	case "signal":
		return "ended by a signal"
	case "output-open":
		return "output left open"
	case codeNoOutput:
		return "no output"
	case codeInvalidResult:
		return "invalid result"
	case codeLeftFiles:
		return "left files that would be lost"
	case codeResultName:
		return "the name of a result is in use"
	case codeFillsDisk:
		return "filled the disk"
	case codeResultDiscarded:
		return spool.ReasonResultDiscarded
	case "crash":
		return "interrupted by a crash"
	case codeInputChanged:
		return spool.ReasonInputChanged
	case codeInputLost:
		return spool.ReasonInputLost
	case codeOutputLost:
		return spool.ReasonOutputLost
	case string(remote.Rejected):
		return "rejected by the destination"
	case string(remote.InDoubt):
		return "upload in doubt"
	case string(remote.Conflict):
		return "name taken at the destination"
	case string(remote.Damaged):
		return "damaged during the upload"
	case string(unreadable):
		return "unreadable file"
	}
	return "dead letter"
}

// isTrackingID reports whether the name of a note is a tracking id.
func isTrackingID(name string) bool {
	return name != "" && string(spool.TrackingIDOf(spool.TrackingTag+name)) == name
}
