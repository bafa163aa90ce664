package outbox

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The order log holds the positions of archived files; see remover.logsOrder. It is the directory
// .relay-order in the archive. Each run appends to its own segment, and starts another after a day:
//
//	v1-<number of the segment, 8 digits>-<epoch>
//
// Each line starts with the CRC-32C of its remainder, as 8 hex digits. Invalid lines are ignored.
//
//	<crc> runs <epoch>…                                         the outbox's runs, oldest first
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
	runs []uint64 // the epochs of the outbox's runs, oldest first; the last is this run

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
	if _, err := f.Write(appendOrderLine(nil, string(runs))); err != nil {
		return nil, errors.Join(err, f.Close(), d.Remove(name))
	}
	l.segment = name
	l.started = time.Now()
	return f, nil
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
}

// sortByPosition puts the files with a known position into the order of their positions. The other files
// keep their places in the list.
func (l *orderLog) sortByPosition(ctx context.Context, archive *disk.Tree, files []Archived) error {
	r := orderReader{archive, map[string]*Archived{}, map[uint64]int{}}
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
