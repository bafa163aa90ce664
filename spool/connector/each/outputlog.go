package each

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	outputLogFile    = "outputs"
	oldOutputLogFile = outputLogFile + oldLogSuffix
	oldLogSuffix     = ".old"
	outputLogVersion = 1
	// maxOutputLogBytes is the size at which the log replaces its predecessor.
	maxOutputLogBytes = 8 << 20
	// maxCachedLogBytes takes its place with Config.Cache, so that a worker's directory stays small.
	maxCachedLogBytes = 256 << 10
	// maxLoggedNames limits each list of names in a [Publication].
	maxLoggedNames = 100
)

// Publication describes the results of an input, or says that it was dropped without output.
type Publication struct {
	Version int       `json:"version"`
	At      time.Time `json:"at"`
	Input   string    `json:"input"`           // its path in the inbox
	Dir     string    `json:"dir"`             // see [Config.Out]
	Files   int       `json:"files"`           // 0 if the input was dropped
	Names   []string  `json:"names,omitempty"` // the paths in Dir of the first 100 results
	// LeftOut has up to 100 files and hidden directories in Dir that a plain outbox does not send.
	LeftOut []string `json:"left_out,omitempty"`
	// IsPlan marks a line of the log that precedes the commit point, and has the names that the results want. After a
	// crash, only that line knows the results that were published already. [Publications] omits it.
	IsPlan bool `json:"plan,omitempty"`
}

// publication collects what an output has published.
type publication struct {
	files   int
	names   []string
	leftOut []string
	renamed string // the path of the first file whose name was in use, or ""
}

func (p *publication) add(target, as string) {
	p.files++
	if len(p.names) < maxLoggedNames {
		p.names = append(p.names, as)
	}
	if as != target && p.renamed == "" {
		p.renamed = as
	}
	if len(p.leftOut) == maxLoggedNames {
		return
	}
	if entry := leftOutEntry(as); entry != "" && !slices.Contains(p.leftOut, entry) {
		p.leftOut = append(p.leftOut, entry)
	}
}

// describe returns the line of the log for files of the output.
func (o *output) describe(files publication) Publication {
	p := Publication{
		Version: outputLogVersion,
		At:      time.Now().UTC(),
		Input:   o.inputPath,
		Dir:     o.outbox.Root.Path(),
		Files:   files.files,
		Names:   files.names,
	}
	if len(files.leftOut) > 0 && o.isInNodeOutbox() {
		p.LeftOut = files.leftOut
	}
	return p
}

// plan returns the line of the log that announces the collected results.
func (r *results) plan() Publication {
	p := r.output.describe(r.collected)
	p.IsPlan = true
	return p
}

// logRecovered logs a publication that recovery has finished. The plan supplies what an earlier runner has published.
func (s *store) logRecovered(p Publication, report func(error)) {
	var last Publication
	findLast := func(logged Publication) {
		if logged.Input == p.Input {
			last = logged
		}
	}
	_ = readOutputLog(context.Background(), s.each, findLast) // without the plan, the line only has fewer results
	if last.IsPlan && last.Files > p.Files {
		p.Files = last.Files
		p.Names = slices.SortedFunc(slices.Values(last.Names), spool.CompareNames)
	}
	if p.Files > 0 {
		s.logPublication(p, report)
	}
}

// outputLog logs publications for `trace`, because the name of an input does not reveal its results' names. It is
// synced only for a plan with left-out results, whose report depends on it. It is safe for concurrent use.
type outputLog struct {
	hasFailed atomic.Bool

	mu   sync.Mutex
	file disk.File // nil before the first line, and after an error
	size int64
}

// logPublication adds a publication to the journal's log, and reports the first error.
func (s *store) logPublication(p Publication, report func(error)) {
	maxBytes := int64(maxOutputLogBytes)
	if s.cache != nil {
		maxBytes = maxCachedLogBytes
	}
	err := s.outputLog.add(s.each, p, maxBytes)
	if err == nil {
		return
	}
	if isReported := s.outputLog.hasFailed.Swap(true); !isReported {
		report(fmt.Errorf("a trace will not show what has become of %q and perhaps of later files: %w", p.Input, err))
	}
}

// add appends a line to the log in a journal.
func (l *outputLog) add(journal disk.Dir, p Publication, maxBytes int64) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.appendLocked(journal, outputLogFile, maxBytes, connector.AppendLine(nil, string(text))); err != nil {
		return err
	}
	if p.IsPlan && len(p.LeftOut) > 0 {
		syncErr := l.file.Sync()
		return errors.Join(syncErr, journal.Sync())
	}
	return nil
}

// appendLocked appends a line to the log with a name, which replaces its predecessor at maxBytes.
func (l *outputLog) appendLocked(journal disk.Dir, name string, maxBytes int64, line []byte) error {
	if l.file == nil || l.size >= maxBytes {
		if err := l.openLocked(journal, name, maxBytes); err != nil {
			return err
		}
		line = append([]byte{'\n'}, line...) // ends a line that a crash has torn
	}
	n, err := l.file.Write(line)
	l.size += int64(n)
	if err != nil {
		return errors.Join(err, l.closeLocked())
	}
	return nil
}

// openLocked opens the log for appending, and first replaces it if it is full.
func (l *outputLog) openLocked(journal disk.Dir, name string, maxBytes int64) error {
	if err := l.closeLocked(); err != nil {
		return err
	}
	if st, err := journal.Stat(name); err == nil && st.Size >= maxBytes {
		if err := journal.Rename(name, journal, name+oldLogSuffix); err != nil {
			return err
		}
	}
	f, err := journal.Append(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = journal.Create(name, 0o644)
	}
	if err != nil {
		return err
	}
	l.file = f
	l.size = f.Opened().Size
	return nil
}

func (l *outputLog) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closeLocked()
}

func (l *outputLog) closeLocked() error {
	if l.file == nil {
		return nil
	}
	err := l.file.Close()
	l.file = nil
	return err
}

// Publications visits the logged publications of an inbox, the oldest first. The log has at least the latest 8 MiB,
// or 256 KiB with [Config.Cache].
func Publications(ctx context.Context, inbox string, visit func(Publication)) error {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return ignoreMissing(err)
	}
	readErr := readOutputLog(ctx, d.each, func(p Publication) {
		if !p.IsPlan {
			visit(p)
		}
	})
	return errors.Join(readErr, d.close())
}

func readOutputLog(ctx context.Context, journal disk.Dir, visit func(Publication)) error {
	read := func(text string) error {
		var p Publication
		if json.Unmarshal([]byte(text), &p) == nil && p.Version == outputLogVersion {
			visit(p)
		}
		return ctx.Err()
	}
	for _, name := range []string{oldOutputLogFile, outputLogFile} {
		f, err := journal.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		_, _, readErr := connector.ReadLines(f, read)
		if err := errors.Join(readErr, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
