package fetch

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	ledgerMagic = "bucket-relay fetch 1 "
	// maxObsoleteLines is the number of obsolete lines at which a ledger with few records is rewritten.
	maxObsoleteLines = 4096
)

// ledger holds the records of one source, in memory and in an append-only file. After any error it must
// be closed and loaded again, because the file may then differ from the memory. It is not safe for concurrent use.
type ledger struct {
	dir         disk.Dir
	source      string
	grantAccess func(name string) // gives a new file the outbox's permissions
	records     map[string]*record

	exists  bool      // the file exists
	lines   int       // the records in the file, including obsolete ones
	damaged int       // the lines that load has skipped, except at the end
	isSound bool      // the file is intact and durable as it was read
	file    disk.File // open for appending; nil until the first commit
	pending []byte    // lines that the next commit writes
}

// loadLedger reads the ledger in a directory and changes nothing. The ledger is empty if the file is missing.
func loadLedger(dir disk.Dir, source string) (*ledger, error) {
	l := &ledger{dir: dir, source: source, records: map[string]*record{}}
	f, err := dir.Open(ledgerName)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // opened for reading
	var isTorn bool
	l.damaged, isTorn, err = connector.ReadLines(f, l.apply)
	if _, isDiskError := errors.AsType[*fs.PathError](err); isDiskError {
		return nil, err
	}
	if err != nil {
		return nil, unusableLedgerError(dir, err.Error())
	}
	if !l.exists {
		return nil, unusableLedgerError(dir, "its first line is missing")
	}
	_, err = dir.Stat(writingName)
	l.isSound = errors.Is(err, fs.ErrNotExist) && l.damaged == 0 && !isTorn
	return l, nil
}

func unusableLedgerError(dir disk.Dir, cause string) error {
	return &remote.Failure{
		Reason: fmt.Sprintf("%s is damaged or was written by a newer version of bucket-relay: %s", filepath.Join(dir.Path(), ledgerName), cause),
		Remedy: "upgrade bucket-relay, restore the file, or delete it; all files on the server are then fetched again, unless you first run --skip-existing",
	}
}

// apply applies a line of the file.
func (l *ledger) apply(text string) error {
	if !l.exists {
		l.exists = true
		if !strings.HasPrefix(text, ledgerMagic) {
			return fmt.Errorf("it begins with %.40q", text)
		}
		return nil
	}
	r, err := parseRecord(text)
	if err != nil {
		return err
	}
	l.store(r)
	return nil
}

func (l *ledger) store(r *record) {
	l.lines++
	if r.state == forgotten {
		delete(l.records, r.Name)
	} else {
		l.records[r.Name] = r
	}
}

// makeDurable ensures that the loaded records survive a power cut. If a process did not close the file in
// order, its last lines may exist only in the page cache. A sync could miss them after an earlier failed sync,
// so the file is rewritten.
func (l *ledger) makeDurable() error {
	if !l.exists || l.isSound {
		return nil
	}
	return l.rewrite()
}

// set adds or replaces the record of a name. It is durable after the next commit.
func (l *ledger) set(r *record) {
	l.store(r)
	l.pending = r.appendTo(l.pending)
}

// forget removes the record of a name, like set.
func (l *ledger) forget(name string) {
	l.set(&record{Version: remote.Version{Name: name, ModTime: time.Unix(0, 0)}, state: forgotten})
}

// commit makes all changes durable, and creates the file if necessary.
func (l *ledger) commit() (err error) {
	switch {
	case !l.exists, len(l.pending) > 0 && l.lines > 2*len(l.records)+maxObsoleteLines:
		return l.rewrite()
	case len(l.pending) == 0:
		return nil
	}
	l.isSound = false
	if l.file == nil {
		if err := l.createWritingFlag(); err != nil {
			return err
		}
		l.file, err = l.dir.Append(ledgerName)
		if err != nil {
			return err
		}
	}
	if _, err := l.file.Write(l.pending); err != nil {
		return err
	}
	if err := l.file.Sync(); err != nil {
		return err
	}
	l.pending = nil
	l.isSound = true
	return nil
}

// createWritingFlag creates the flag file that warns the next process that the page cache may hold lines which are not
// durable. It needs no sync, because a power cut also empties the page cache.
func (l *ledger) createWritingFlag() error {
	f, err := l.dir.Create(writingName, 0o640)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// rewrite atomically and durably replaces the file with the current records.
func (l *ledger) rewrite() error {
	l.isSound = false
	if err := l.closeFile(); err != nil {
		return err
	}
	err := disk.ReplaceFileFunc(l.dir, ledgerName, 0o640, func(f disk.File) error {
		l.grantAccess(disk.NewPrefix + ledgerName)
		return l.writeAll(f)
	})
	if err != nil {
		return err
	}
	l.exists = true
	l.isSound = true
	l.lines = len(l.records)
	l.pending = nil
	return nil
}

func (l *ledger) writeAll(f disk.File) error {
	out := bufio.NewWriterSize(f, 64<<10)
	_, _ = out.Write(connector.AppendLine(nil, ledgerMagic+strconv.Quote(l.source))) // Flush returns the error
	for _, r := range l.records {
		_, _ = out.Write(r.appendTo(out.AvailableBuffer()))
	}
	return out.Flush()
}

func (l *ledger) closeFile() error {
	if l.file == nil {
		return nil
	}
	err := l.file.Close()
	l.file = nil
	return err
}

// close closes the file, and removes the flag file "writing" if everything that was written is durable.
func (l *ledger) close() error {
	if err := l.closeFile(); err != nil || !l.isSound {
		return err
	}
	return disk.RemoveIfExists(l.dir, writingName)
}

// state says what has been done with a recorded version.
type state string

const (
	published state = "published" // it is in the outbox or has been, or it is still staged and due
	skipped   state = "skipped"   // it was never fetched, so it is never removed
	removed   state = "removed"   // it was published, and then deleted or moved on the server
	forgotten state = "forgotten" // appears only in the file, where it cancels the earlier lines of a name
)

// record is what the fetcher knows about the latest version of a remote name.
type record struct {
	remote.Version
	state  state
	as     string // the name in the outbox, if the version was published
	missed bool   // the last complete listing lacked the name

	// confirmedAt is when a listing first showed the version after its download, or when it was skipped. absentAt is when
	// its name was found to be missing, if the record is kept nevertheless. Both are Unix times, or 0.
	confirmedAt, absentAt int64
	shift                 time.Duration // by which the server's time for the version has moved; see absorbShifts

	// mayBeMessage is set if the version may come from a mailbox. It matters only while confirmedAt is 0. The records
	// of release 0.5.0 lack it, because their confirmedAt is 0 even if listings have shown the file for years.
	mayBeMessage bool

	// The numbers of the last listings that had the name, and this version of it. They are not stored.
	nameListed, versionListed uint32
}

// listedTime returns the time that the server lists for the recorded version.
func (r *record) listedTime() time.Time { return r.ModTime.Add(r.shift) }

// covers reports whether a listed version of the record's name needs no download. An object that is uploaded again with
// the same content keeps its ETag. It is a new file if the earlier object has been removed or absent, or if isStrict is set.
// That is necessary if the file would otherwise be removed unfetched, or if its ETag is no checksum.
func (r *record) covers(v remote.Version, isStrict bool) bool {
	v.ModTime = v.ModTime.Add(-r.shift)
	if isStrict || r.state == removed || r.absentAt != 0 {
		return r.Same(v)
	}
	return r.SameContent(v)
}

// compareVersions orders versions from the oldest to the newest, and then by name.
func compareVersions(a, b remote.Version) int {
	return cmp.Or(a.ModTime.Compare(b.ModTime), strings.Compare(a.Name, b.Name))
}

// shortHash returns the first 128 bits of a text's SHA-256 in hexadecimal.
func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}

// stagedID identifies the staged file of a version.
func stagedID(v remote.Version) string {
	return shortHash(fmt.Sprintf("%d %d %x %x", v.Size, v.ModTime.Unix(), v.Name, v.ETag))
}

// appendTo appends the record's line. See the package comment for the format.
func (r *record) appendTo(b []byte) []byte {
	as := r.as
	if as == r.Name {
		as = ""
	}
	text := fmt.Sprintf("%s %t %d %d %q %q %q", r.state, r.missed, r.Size, r.ModTime.Unix(), r.Name, r.ETag, as)
	if r.mayBeMessage || r.confirmedAt != 0 || r.absentAt != 0 || r.shift != 0 {
		text += fmt.Sprintf(" 2 %d %d %d", r.confirmedAt, r.absentAt, r.shift/time.Second)
	}
	return connector.AppendLine(b, text)
}

func parseRecord(text string) (*record, error) {
	p := fieldParser{rest: text}
	r := &record{}
	if i := slices.Index(states, state(p.word())); i >= 0 {
		r.state = states[i]
	}
	r.missed = p.word() == "true"
	r.Size = p.number()
	r.ModTime = time.Unix(p.number(), 0).UTC()
	r.Name = p.quoted()
	r.ETag = p.quoted()
	r.as = cmp.Or(p.quoted(), r.Name)
	if format := p.word(); format == "2" {
		r.confirmedAt = p.number()
		r.absentAt = p.number()
		r.shift = time.Duration(p.number()) * time.Second
		r.mayBeMessage = r.confirmedAt == 0 && r.absentAt == 0 && r.shift == 0
	}
	if p.failed || r.state == "" {
		return nil, fmt.Errorf("unknown record %.60q", text)
	}
	return r, nil
}

var states = []state{published, skipped, removed, forgotten}

// fieldParser reads fields that are separated by spaces.
type fieldParser struct {
	rest   string
	failed bool
}

func (p *fieldParser) word() (word string) {
	word, p.rest, _ = strings.Cut(p.rest, " ")
	return word
}

func (p *fieldParser) number() int64 {
	n, err := strconv.ParseInt(p.word(), 10, 64)
	p.failed = p.failed || err != nil
	return n
}

func (p *fieldParser) quoted() string {
	quoted, _ := strconv.QuotedPrefix(p.rest) // Unquote rejects the empty result of an error
	p.rest = strings.TrimPrefix(p.rest[len(quoted):], " ")
	text, err := strconv.Unquote(quoted)
	p.failed = p.failed || err != nil
	return strings.Clone(text) // a substring would keep the whole line in memory
}
