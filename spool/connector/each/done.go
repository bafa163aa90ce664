package each

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A file that an operator deletes is as absent as a processed one, so the runner records each success in the log done. The
// package comment has its format.

const (
	doneLogFile    = "done"
	oldDoneLogFile = doneLogFile + oldLogSuffix
	// maxDoneLogBytes is the size at which the log replaces its predecessor. A line with a tracking id has 17 bytes.
	maxDoneLogBytes = 17 << 15
	// doneMarkBytes is how much of the log's end a reader remembers, to recognize the log. It holds several ids.
	doneMarkBytes = 64
)

// doneWriter appends to the log. Parallel attempts share a write and a sync. It is safe for concurrent use.
type doneWriter struct {
	log outputLog // its mu is taken first
	// hasLostData is set when a sync has failed, so that a further sync of the file would prove nothing. The log's mu guards it.
	hasLostData bool

	mu   sync.Mutex
	next *doneBatch // nil if no line waits
}

// doneBatch has the lines of one write.
type doneBatch struct {
	lines []byte
	err   error // guarded by the log's mu
}

// add appends a line to the log of a journal.
func (w *doneWriter) add(journal disk.Dir, line string, mustSync bool) error {
	batch := w.enqueue(line)
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	if isFirst := w.dequeue(batch); isFirst {
		batch.err = w.writeLocked(journal, batch.lines, mustSync)
	}
	return batch.err
}

func (w *doneWriter) enqueue(line string) *doneBatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next = &doneBatch{}
	}
	w.next.lines = append(w.next.lines, line+"\n"...)
	return w.next
}

// dequeue closes a batch. It returns false if another caller has done that.
func (w *doneWriter) dequeue(batch *doneBatch) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next != batch {
		return false
	}
	w.next = nil
	return true
}

func (w *doneWriter) writeLocked(journal disk.Dir, lines []byte, mustSync bool) error {
	if err := w.repairLocked(journal); err != nil {
		return err
	}
	opensFile := w.log.file == nil || w.log.size >= maxDoneLogBytes
	if opensFile {
		lines = append(lineForRotation(journal), lines...)
	}
	if err := w.log.appendLocked(journal, doneLogFile, maxDoneLogBytes, lines); err != nil || !mustSync {
		return err
	}
	if err := w.log.file.Sync(); err != nil {
		w.hasLostData = true
		return errors.Join(err, w.log.closeLocked())
	}
	if !opensFile {
		return nil
	}
	if err := journal.Sync(); err != nil {
		return errors.Join(err, w.log.closeLocked()) // so that the next call syncs the name again
	}
	return nil
}

// repairLocked replaces a log whose sync has failed with a copy of it.
func (w *doneWriter) repairLocked(journal disk.Dir) error {
	if !w.hasLostData {
		return nil
	}
	text, err := readFrom(journal, doneLogFile, 0)
	if err != nil {
		return err
	}
	if err := disk.ReplaceFile(journal, doneLogFile, text, 0o644); err != nil {
		return err
	}
	w.hasLostData = false
	return nil
}

// lineForRotation returns the line that stands for the records which the next opening of the log drops, or nil. Their
// sender may have been away, and would otherwise repeat a whole backlog.
func lineForRotation(journal disk.Dir) []byte {
	current, currentErr := journal.Stat(doneLogFile)
	old, oldErr := journal.Stat(oldDoneLogFile)
	if currentErr != nil || oldErr != nil || current.Size < maxDoneLogBytes {
		return nil
	}
	return []byte(lineUntil("", old.MTime) + "\n")
}

func lineUntil(id spool.TrackingID, until time.Time) string {
	return fmt.Sprintf("%s@%d", id, until.UnixMicro())
}

// beginDoneLog continues the log, or begins a new record. It reports whether the node may rely on the log.
func (r *runner) beginDoneLog() bool {
	err := r.store.beginDoneLog()
	if err != nil {
		r.reportError(fmt.Errorf("cannot begin the record of finished files, so a deleted file counts as finished until the next start: %w", err))
	}
	return err == nil
}

func (s *store) beginDoneLog() error {
	if isContinued, err := isRecordingDone(s.each); isContinued || err != nil {
		return err
	}
	line := ""
	if !s.isNew { // an older runner or another consumer has finished files without a record
		line = lineUntil("", time.Now())
	}
	if err := s.doneLog.add(s.each, line, s.cache == nil); err != nil {
		return errors.Join(err, disk.RemoveIfExists(s.each, doneLogFile)) // the next start must not sync this file again
	}
	return nil
}

// isRecordingDone reports whether a journal is served by a runner that keeps the log.
func isRecordingDone(each disk.Dir) (bool, error) {
	tally, isWhole, err := connector.ReadReport[Tally](each, servedFile)
	if isWhole || err != nil {
		return tally.RecordsDone, err
	}
	if _, err := each.Stat(servedFile); err != nil {
		return false, ignoreMissing(err)
	}
	_, err = each.Stat(doneLogFile) // the tally is being overwritten, or a power cut has damaged it
	return err == nil, ignoreMissing(err)
}

// recordDone records that a file is processed. It must precede the removal of the file's last entry in the journal, and may
// be called again.
func (s *store) recordDone(id spool.TrackingID) error {
	line := string(id)
	if isSubstitute(id) { // a later file with the same path has the same id
		line = lineUntil(id, time.Now())
	}
	if s.cache != nil && !s.cache.RecordDone(id) {
		return nil
	}
	err := s.doneLog.add(s.each, line, s.cache == nil) // a worker of `work` may repeat a job after a power cut anyway
	if disk.IsFull(err) {
		return nil // only the removal of inputs may free space; the node reports that it has the file delivered again
	}
	return err
}

// recordUntracked is recordDone for an input whose tag is unreadable or has no tracking id. Its sender may retain it anyway,
// if it has repeated an upload after the inbox began to acknowledge processed files.
func (s *store) recordUntracked(in *input) error {
	if !tracksFiles(in.inbox) || in.checkInput() != nil {
		return nil
	}
	return s.recordDone(substituteID(in.path))
}

// DoneLog reads the log of one inbox for its node. The zero value is ready to use. It is safe for concurrent use.
type DoneLog struct {
	mu     sync.Mutex
	until  map[spool.TrackingID]int64 // the time of each line, by id; 0 for a line without a time
	offset int64                      // of the first line in done that has not been read
	mark   []byte                     // the bytes before offset
}

// Absent is a file that [States] has reported as processed.
type Absent struct {
	Path    string
	ID      spool.TrackingID
	Arrived time.Time // when it was published; zero if that was long ago
}

// Unrecorded returns the indexes of the files that have been removed without being processed. It returns none for an inbox
// that is not served. The call of [States] must come first, because the runner writes a record before it removes the file.
//
// isOfCache is set for a runner with [Config.Cache]. Its directory is temporary, so nothing but the record of a file counts,
// even if the journal has vanished.
func (l *DoneLog) Unrecorded(inbox disk.Dir, files []Absent, isOfCache bool) (indexes []int, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	isBinding, err := l.refreshLocked(inbox, isOfCache)
	if err != nil {
		return nil, fmt.Errorf("read the journal of `bucket-relay each`: %w", withPermissionRemedy(err))
	}
	for i, f := range files {
		if isBinding && !l.coversLocked(f, isOfCache) {
			indexes = append(indexes, i)
		}
	}
	return indexes, nil
}

func (l *DoneLog) coversLocked(f Absent, isOfCache bool) bool {
	isBefore := func(id spool.TrackingID) bool {
		until, exists := l.until[id]
		return exists && f.Arrived.UnixMicro() <= until
	}
	if _, isRecorded := l.until[f.ID]; isRecorded || isBefore(substituteID(f.Path)) {
		return true
	}
	return !isOfCache && isBefore("")
}

// refreshLocked reads the new lines, and reports whether only the log says that a file is processed.
func (l *DoneLog) refreshLocked(inbox disk.Dir, isOfCache bool) (isBinding bool, _ error) {
	each, err := disk.NewTree(inbox).OpenDir(journalPath)
	if err != nil {
		return isOfCache, ignoreMissing(err)
	}
	defer func() { _ = each.Close() }() // only read
	if !isOfCache {
		if isRecording, err := isRecordingDone(each); !isRecording || err != nil {
			return false, err
		}
	}
	if len(l.mark) == doneMarkBytes {
		text, err := readFrom(each, doneLogFile, l.offset-doneMarkBytes)
		if err != nil {
			return false, err
		}
		if bytes.HasPrefix(text, l.mark) {
			l.advanceLocked(l.offset-doneMarkBytes, text)
			return true, nil
		}
	}
	text, err := readFrom(each, doneLogFile, 0) // first, because it may become the old log meanwhile
	old, oldErr := readFrom(each, oldDoneLogFile, 0)
	if err := errors.Join(err, oldErr); err != nil {
		return false, err
	}
	l.until = map[spool.TrackingID]int64{}
	l.advanceLocked(0, old)
	l.advanceLocked(0, text)
	return true, nil
}

// advanceLocked enters the complete lines of a text, which begins at an offset of the log. It skips damaged lines.
func (l *DoneLog) advanceLocked(offset int64, text []byte) {
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	l.offset = offset + int64(len(text))
	l.mark = bytes.Clone(text[max(0, len(text)-doneMarkBytes):])
	for line := range strings.FieldsSeq(string(text)) {
		name, digits, hasTime := strings.Cut(line, "@")
		until, _ := strconv.ParseInt(digits, 10, 64) // a missing or damaged time is 0
		if id := spool.TrackingID(name); isTrackingID(name) || (name == "" && hasTime) {
			l.until[id] = max(l.until[id], until)
		}
	}
}

// readFrom returns the rest of a log. A missing log is empty.
func readFrom(each disk.Dir, name string, offset int64) ([]byte, error) {
	f, err := each.Open(name)
	if err != nil {
		return nil, ignoreMissing(err)
	}
	text, err := io.ReadAll(io.NewSectionReader(f, offset, 2*maxDoneLogBytes))
	return text, errors.Join(err, f.Close())
}
