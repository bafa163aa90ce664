package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// maxOriginsBytes is the size at which the file of origins replaces its predecessor.
	maxOriginsBytes = 8 << 20
	oldOriginsName  = originsName + ".old"
	originVersion   = "1"
)

// Origin says where a published file came from.
type Origin struct {
	Source string // see remote.Source.Location
	Name   string // on the server
	As     string // in the outbox
	Size   int64
	At     time.Time // when it was published
}

// originLog logs the origins of one batch. The ledger cannot serve that purpose, because it forgets a file soon after
// its removal. No guarantee depends on the log, so it is not synced, and only close returns an error.
//
// A line precedes the move of its file. A kill between the two therefore repeats a line instead of losing it.
type originLog struct {
	store  *store
	source string
	file   disk.File // nil before the first line
	size   int64     // without the tentative line
	line   []byte    // the tentative line, or nil
	err    error     // the first one, which ends the logging
}

// propose logs that a file is about to be moved into the outbox. It replaces a tentative line.
func (l *originLog) propose(r dueFile) {
	l.withdraw()
	if l.file == nil && l.err == nil {
		l.err = l.open()
	}
	if l.err == nil {
		l.line = connector.AppendLine(nil, fmt.Sprintf("%s %d %d %q %q %q",
			originVersion, time.Now().UnixMicro(), r.length, l.source, r.Name, r.as))
		_, l.err = l.file.Write(l.line)
	}
}

// confirm keeps the tentative line.
func (l *originLog) confirm() {
	l.size += int64(len(l.line))
	l.line = nil
}

// withdraw removes the tentative line, if there is one.
func (l *originLog) withdraw() {
	if l.line == nil {
		return
	}
	l.line = nil
	err := l.file.Truncate(l.size)
	l.err = cmp.Or(l.err, err)
}

func (l *originLog) open() error {
	f, err := l.store.openOrigins()
	if err != nil {
		return err
	}
	l.file = f
	l.size = f.Opened().Size
	if last := []byte{0}; l.size > 0 {
		if _, err := f.ReadAt(last, l.size-1); err != nil || last[0] != '\n' { // end the line that a crash has torn
			l.size++
			_, err = f.Write([]byte{'\n'})
			return err
		}
	}
	return nil
}

func (l *originLog) close() error {
	l.withdraw()
	if l.file == nil {
		return l.err
	}
	return errors.Join(l.err, l.file.Close())
}

// openOrigins opens the log for appending, and first replaces it if it is full.
func (s *store) openOrigins() (disk.File, error) {
	st, err := s.Stage.Stat(originsName)
	switch {
	case err == nil && st.Size < maxOriginsBytes:
		return s.Stage.Append(originsName)
	case err == nil:
		err = s.Stage.Rename(originsName, s.Stage, oldOriginsName)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := s.Stage.Create(originsName, 0o640)
	if err != nil {
		return nil, err
	}
	s.grantAccess(originsName)
	if err := f.Close(); err != nil { // it would not append after a truncation
		return nil, err
	}
	return s.Stage.Append(originsName)
}

// FindOrigins calls visit for the logged files of an outbox whose name on the server or in the outbox matches. The files
// of each source are in the order of their publication. An error from visit ends the search of that source.
func FindOrigins(ctx context.Context, outbox string, matches func(name string) bool, visit func(Origin) error) error {
	read := func(text string) error {
		p := fieldParser{rest: text}
		version := p.word()
		o := Origin{At: time.UnixMicro(p.number()), Size: p.number(), Source: p.quoted(), Name: p.quoted(), As: p.quoted()}
		if version != originVersion || p.failed {
			return ctx.Err()
		}
		if !matches(o.Name) && !matches(o.As) {
			return ctx.Err()
		}
		return visit(o)
	}
	return eachSource(outbox, func(dir disk.Dir) error {
		for _, name := range []string{oldOriginsName, originsName} {
			if err := readOriginLines(dir, name, read); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}

func readOriginLines(dir disk.Dir, name string, visit func(text string) error) error {
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	_, _, err = connector.ReadLines(f, visit)
	return errors.Join(err, f.Close())
}
