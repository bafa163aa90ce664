package outbox

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The position of a file is the id of its first claim. The body of a shared file is
// named after that id. Any other file loses the id when it is moved or retried, so a move first writes
// a position record:
//
//	positions/<name of the file's digest record> -> <epoch>.<seq>[_<epoch>.<seq>_<run>]
//
// The record is a symbolic link, or a regular file where the file system has no symbolic links. The order log and
// inboxes that replace files need positions. A resent copy has the position of its original, followed by the id of its
// own first claim and the number of the original's run. If that position is unknown, it has the epoch 0 and the time at
// which the original was archived. Runs are numbered (ids.go), so positions keep their order if the clock is set back.
//
// A backlog in mode one moves every file once. That move writes no records for a collector that ignores positions;
// see [Queue.Distribute].
const positionsName = "positions"

// positionRecord is the content of a position record.
type positionRecord struct {
	first  fileKey
	resend fileKey // zero unless the file is a resent copy
	run    uint64  // the number of the run of first, if the file is a resent copy and the archive knows it
}

func (r positionRecord) isResent() bool { return r.resend != fileKey{} }

func (r positionRecord) String() string {
	if !r.isResent() {
		return r.first.String()
	}
	return fmt.Sprintf("%s_%s_%x", r.first, r.resend, r.run)
}

// positionStore reads and writes the position records. A file whose record is missing counts from its move,
// but no failure stops a delivery or a move. It is safe for concurrent use.
type positionStore struct {
	ids     *idAllocator
	relay   disk.Dir // holds positions/
	log     *slog.Logger
	place   string      // names the outbox and its archive in messages
	failing atomic.Bool // the last attempt to record a position has failed

	hasEarlier bool // earlier runs may have left records; only Open changes it
	mu         sync.Mutex
	highest    uint64 // guarded by mu: the highest seq of this run that may have a record
}

// mayHave reports whether a record may exist. It makes no system call.
func (s *positionStore) mayHave(id digestID) bool {
	if id.epoch != s.ids.epoch {
		return s.hasEarlier
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return id.seq <= s.highest
}

// of returns the position of a file.
func (s *positionStore) of(id digestID) fileKey { return s.recordOf(id).first }

// recordOf returns the record of a file, or what stands for a missing record.
func (s *positionStore) recordOf(id digestID) positionRecord {
	if !s.mayHave(id) {
		return positionRecord{first: id.fileKey}
	}
	records := s.open()
	defer records.close()
	return records.recordOf(id)
}

// ArchivePositions makes an unordered outbox record the positions of the files that it archives from now on, so that
// a resend keeps them.
func (o *Outbox) ArchivePositions() { o.remover.logsOrder.Store(true) }

// Position returns the place of the file in the order of the outbox's claims.
func (f *File) Position() spool.Position {
	o := f.item.queue.o
	record := o.positions.recordOf(f.item.digestID())
	return spool.Position{Run: cmp.Or(record.run, o.ids.numbers[record.first.epoch]), Seq: record.first.seq}
}

// ResendSeq returns [spool.Arrival.Resent] for the file.
func (f *File) ResendSeq() uint64 {
	return f.item.queue.o.positions.recordOf(f.item.digestID()).resend.seq
}

func (k fileKey) String() string { return bodyName(spool.ID{Epoch: k.epoch, Seq: k.seq}) }

func parseFileKey(text string) (k fileKey, ok bool) {
	epoch, seq, rest, ok := spool.CutFileName(text + ".x")
	return fileKey{epoch, seq}, ok && rest == "x"
}

// positionRecords is the open directory of the position records. The zero value has no records.
type positionRecords struct{ dir disk.Dir }

// open opens the position records. The caller must call close.
func (s *positionStore) open() positionRecords {
	d, err := s.relay.Sub(positionsName, false)
	if err != nil {
		return positionRecords{}
	}
	return positionRecords{d}
}

func (p positionRecords) close() {
	if p.dir != nil {
		_ = p.dir.Close() // removals need not be durable
	}
}

// of returns the position of a file.
func (p positionRecords) of(id digestID) fileKey { return p.recordOf(id).first }

func (p positionRecords) recordOf(id digestID) positionRecord {
	if p.dir == nil {
		return positionRecord{first: id.fileKey}
	}
	text, err := p.dir.Readlink(id.name())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		raw, _ := disk.ReadSmall(p.dir, id.name(), 128) // an unreadable record does not parse
		text = string(raw)
	}
	firstText, rest, _ := strings.Cut(text, "_")
	resendText, runText, _ := strings.Cut(rest, "_")
	first, ok := parseFileKey(firstText)
	if !ok {
		return positionRecord{first: id.fileKey}
	}
	resend, _ := parseFileKey(resendText)
	run, _ := strconv.ParseUint(runText, 16, 64) // 0 stands for an unknown run
	return positionRecord{first: first, resend: resend, run: run}
}

// carry records the position of a file under the id that the file is about to get.
func (s *positionStore) carry(it Item, to digestID) {
	if from := it.digestID(); from != to {
		s.put(to, s.recordOf(from))
	}
}

// put writes a record for an id of this run. A failure does not stop a move, because the move may be the remedy for
// a full disk.
func (s *positionStore) put(to digestID, position positionRecord) {
	s.mu.Lock()
	s.highest = max(s.highest, to.seq)
	s.mu.Unlock()
	s.report(s.write(to.name(), position.String()))
}

func (s *positionStore) write(name, text string) error {
	d, err := s.relay.Sub(positionsName, true)
	if err != nil {
		return err
	}
	err = d.Symlink(text, name)
	if disk.IsUnsupported(err) {
		err = writeSyncedFile(d, name, []byte(text))
	}
	return errors.Join(err, d.Close())
}

// sync makes the records of a move durable.
func (s *positionStore) sync() {
	if p := s.open(); p.dir != nil {
		defer p.close()
		s.report(errors.Join(p.dir.Sync(), s.relay.Sync()))
	}
}

// remove removes the records of files that no longer exist under these ids.
func (s *positionStore) remove(ids []digestID) {
	if !slices.ContainsFunc(ids, s.mayHave) {
		return
	}
	if p := s.open(); p.dir != nil {
		defer p.close()
		for _, id := range ids {
			_ = p.dir.Remove(id.name()) // most files have no record, and load removes leftovers
		}
	}
}

// load looks for the records of earlier runs. A crash can leave records without files, so it removes all records
// if no file waits.
func (s *positionStore) load(filesWait bool) {
	if !filesWait {
		_ = clearDir(s.relay, positionsName) // a leftover is harmless
		return
	}
	_, err := s.relay.Stat(positionsName)
	s.hasEarlier = !errors.Is(err, fs.ErrNotExist)
}

// report logs a failure to record a position, unless the previous attempt failed too.
func (s *positionStore) report(err error) {
	failed := err != nil
	failedBefore := s.failing.Swap(failed)
	if failed && !failedBefore {
		s.log.Warn("cannot record the positions of files, so a moved or resent version can replace a newer one", "err", err,
			"remedy", "check that the disks of "+s.place+" have free space and are writable by the node's user")
	}
}

// The order log holds the positions of archived files; see remover.logsOrder. It is the directory
// .relay-order in the archive. Each run appends to its own segment, and starts another after a day:
//
//	v1-<number of the segment, 8 digits>-<epoch>
//
// Each line starts with the CRC-32C of its remainder, as 8 hex digits. Invalid lines are ignored.
//
//	<crc> runs <epoch>…                                         the outbox's runs, oldest first
//	<crc> numbers <epoch>:<number of the run>…                  for those runs, and for a position in an older run
//	<crc> file <id> <position> <size> <mtime in ns> <name>      written before the file is archived
//
// The id and the name lead to the file's name in the archive. The runs order positions if the clock was
// set back between two runs. The log is never synced, and the archive is usable without it.
//
// The order of archiving is not enough, because a shared file enters the archive when its slowest collector has it.
// An extended attribute would need write access to the file, and a position in the archived name would change the
// names that other tools read.
const (
	orderLogName  = ".relay-order"
	segmentPrefix = "v1-"
	segmentPeriod = 24 * time.Hour
)

// orderLog appends to the order log of an archive and reads it. Only this run writes to its segment. It is
// safe for concurrent use.
type orderLog struct {
	runs    []uint64   // the epochs of the outbox's runs, oldest first; the last is this run
	numbers runNumbers // the same map as in idAllocator

	mu      sync.Mutex
	segment string // guarded by mu, like started; "" before the first append
	started time.Time
}

// orderEntry is a file line of the order log.
type orderEntry struct {
	id       fileKey // with fixedBit, as in the suffix of an archived name
	position fileKey
	size     int64
	mtime    time.Time
	name     string
}

func appendOrderLine(b []byte, text string) []byte {
	return fmt.Appendf(b, "%08x %s\n", crc32.Checksum([]byte(text), castagnoli), text)
}

func (e orderEntry) String() string {
	return fmt.Sprintf("file %s %s %d %d %s", e.id, e.position, e.size, e.mtime.UnixNano(), e.name)
}

func parseOrderEntry(text string) (e orderEntry, ok bool) {
	fields := strings.SplitN(text, " ", 6)
	if len(fields) != 6 || fields[0] != "file" {
		return e, false
	}
	id, idOK := parseFileKey(fields[1])
	position, positionOK := parseFileKey(fields[2])
	size, sizeErr := strconv.ParseInt(fields[3], 10, 64)
	nanos, timeErr := strconv.ParseInt(fields[4], 10, 64)
	e = orderEntry{id: id, position: position, size: size, mtime: time.Unix(0, nanos), name: fields[5]}
	return e, idOK && positionOK && sizeErr == nil && timeErr == nil
}

// append writes lines to the segment of this run.
func (l *orderLog) append(archive *disk.Tree, lines []byte) error {
	d, err := archive.Sub(orderLogName, true)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }() // the log is not synced
	l.mu.Lock()
	defer l.mu.Unlock()
	f, err := l.openSegment(d)
	if err != nil {
		return err
	}
	// The first newline ends a line that an earlier write to a full disk has cut off.
	_, err = f.Write(append([]byte{'\n'}, lines...))
	return errors.Join(err, f.Close())
}

// openSegment opens the current segment for appending. It starts another if that one is missing or too old. The
// caller must hold l.mu.
func (l *orderLog) openSegment(d disk.Dir) (disk.File, error) {
	if l.segment == "" || time.Since(l.started) >= segmentPeriod {
		return l.startSegment(d)
	}
	f, err := d.Append(l.segment)
	if errors.Is(err, fs.ErrNotExist) {
		return l.startSegment(d)
	}
	return f, err
}

// startSegment creates the next segment and writes the runs to it. The caller must hold l.mu.
func (l *orderLog) startSegment(d disk.Dir) (disk.File, error) {
	names, err := listSegments(d)
	if err != nil {
		return nil, err
	}
	last := 0
	if len(names) > 0 {
		last, _ = segmentNumber(names[len(names)-1])
	}
	name := fmt.Sprintf("%s%08d-%016x", segmentPrefix, last+1, l.runs[len(l.runs)-1])
	f, err := d.Create(name, 0o640)
	if err != nil {
		return nil, err
	}
	runs := []byte("runs")
	for _, epoch := range l.runs {
		runs = fmt.Appendf(runs, " %016x", epoch)
	}
	if _, err := f.Write(l.appendNumbers(appendOrderLine(nil, string(runs)), l.runs)); err != nil {
		return nil, errors.Join(err, f.Close(), d.Remove(name))
	}
	l.segment = name
	l.started = time.Now()
	return f, nil
}

// appendNumbers appends the line with the numbers of some runs.
func (l *orderLog) appendNumbers(lines []byte, epochs []uint64) []byte {
	text := []byte("numbers")
	for _, epoch := range epochs {
		text = fmt.Appendf(text, " %016x:%x", epoch, l.numbers[epoch])
	}
	return appendOrderLine(lines, string(text))
}

func segmentNumber(name string) (n int, ok bool) {
	rest, ok := strings.CutPrefix(name, segmentPrefix)
	digits, _, _ := strings.Cut(rest, "-")
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil
}

// listSegments returns the names of the segments, oldest first.
func listSegments(d disk.Dir) (names []string, err error) {
	err = disk.Each(d, func(e disk.Entry) error {
		if _, ok := segmentNumber(e.Name); ok && e.Type.IsRegular() {
			names = append(names, e.Name)
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

// eachSegment calls visit for the segments of an archive's order log, oldest first.
func eachSegment(archive disk.Dir, visit func(d disk.Dir, name string) error) error {
	d, err := archive.Sub(orderLogName, false)
	if err != nil {
		return ignoreNotExist(err)
	}
	defer func() { _ = d.Close() }() // the log is not synced
	names, err := listSegments(d)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := ignoreNotExist(visit(d, name)); err != nil { // a sweep may have removed the segment
			return err
		}
	}
	return nil
}

// sweepOrderLog removes the segments of the files that were archived before a time. A segment stays for
// one more period, because a file that is copied enters the archive some time after its line is written.
func sweepOrderLog(archive disk.Dir, before time.Time) error {
	return eachSegment(archive, func(d disk.Dir, name string) error {
		st, err := d.Stat(name)
		if err != nil || !st.Changed().Before(before.Add(-segmentPeriod)) {
			return err
		}
		return d.Remove(name)
	})
}

// orderReader gives archived files their positions.
type orderReader struct {
	archive *disk.Tree
	files   map[string]*Archived // by their names in the archive
	ranks   map[uint64]int       // the runs by epoch, counted from 1; an unknown run is older than all others
	numbers runNumbers
}

// sortByPosition puts the files with a known position into the order of their positions. The other files
// keep their places in the list.
func (l *orderLog) sortByPosition(ctx context.Context, archive *disk.Tree, files []Archived) error {
	r := orderReader{archive: archive, files: map[string]*Archived{}, ranks: map[uint64]int{}, numbers: runNumbers{}}
	for i := range files {
		r.files[files[i].Path] = &files[i]
	}
	if err := eachSegment(archive.Dir, func(d disk.Dir, name string) error { return r.readSegment(ctx, d, name) }); err != nil {
		return fmt.Errorf("read the order of the files: %w", err)
	}
	for _, epoch := range l.runs {
		r.addRun(epoch)
	}
	var places []int
	for i := range files {
		if files[i].position != (fileKey{}) {
			files[i].run = r.numbers[files[i].position.epoch]
			places = append(places, i)
		}
	}
	sortAmong(files, places, func(a, b Archived) int {
		return cmp.Or(cmp.Compare(r.ranks[a.position.epoch], r.ranks[b.position.epoch]), cmp.Compare(a.position.seq, b.position.seq))
	})
	return nil
}

func (r orderReader) addRun(epoch uint64) {
	if r.ranks[epoch] == 0 {
		r.ranks[epoch] = len(r.ranks) + 1
	}
}

func (r orderReader) addNumbers(text string) {
	for field := range strings.FieldsSeq(text) {
		var epoch, number uint64
		_, _ = fmt.Sscanf(field, "%x:%x", &epoch, &number) // the checksum has verified it
		r.numbers[epoch] = max(r.numbers[epoch], number)
	}
}

func (r orderReader) readSegment(ctx context.Context, d disk.Dir, name string) error {
	f, err := d.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	lines := bufio.NewScanner(f)
	for lines.Scan() && ctx.Err() == nil {
		_, text, _ := strings.Cut(lines.Text(), " ")
		if string(appendOrderLine(nil, text)) != lines.Text()+"\n" {
			continue
		}
		if e, ok := parseOrderEntry(text); ok {
			r.assign(e)
		} else if epochs, ok := strings.CutPrefix(text, "runs "); ok {
			for field := range strings.FieldsSeq(epochs) {
				epoch, _ := strconv.ParseUint(field, 16, 64) // the checksum has verified it
				r.addRun(epoch)
			}
		} else if numbers, ok := strings.CutPrefix(text, "numbers "); ok {
			r.addNumbers(numbers)
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) { // a power cut can leave zeros at the end
		return ctx.Err()
	}
	return cmp.Or(lines.Err(), ctx.Err())
}

// assign gives the position of an entry to its file, if that file is selected. Several entries can lead
// to a name without a suffix, because a sweep frees the name. The last entry then applies.
func (r orderReader) assign(e orderEntry) {
	it := Item{ID: spool.ID{Epoch: e.id.epoch, Seq: e.id.seq}, Name: e.name, Size: e.size, MTime: e.mtime}
	if !slices.ContainsFunc(archiveNames(it), func(name string) bool { return r.files[name] != nil }) {
		return
	}
	if f := r.files[findArchived(r.archive, it)]; f != nil {
		f.position = e.position
	}
}
