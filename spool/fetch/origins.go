package fetch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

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

// appendOrigins logs the origins of published files. The ledger cannot serve that purpose, because it forgets a
// file soon after its removal. No guarantee depends on the log, so it is not synced.
func (s *store) appendOrigins(source string, records []dueFile) error {
	if len(records) == 0 {
		return nil
	}
	f, err := s.openOrigins()
	if err != nil {
		return err
	}
	var lines []byte
	if last, size := []byte{0}, f.Opened().Size; size > 0 {
		if _, err := f.ReadAt(last, size-1); err != nil || last[0] != '\n' { // end the line that a crash has torn
			lines = append(lines, '\n')
		}
	}
	for _, r := range records {
		lines = appendLine(lines, fmt.Sprintf("%s %d %d %q %q %q", originVersion, r.publishedAt.UnixMicro(), r.Size, source, r.Name, r.as))
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}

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
	defer s.share(originsName)
	return s.Stage.Create(originsName, 0o640)
}

// FindOrigins calls visit for the logged files of an outbox whose name on the server or in the outbox matches. The files
// of each source are in the order of their publication. An error from visit ends the search of that source.
func FindOrigins(ctx context.Context, outbox string, matches func(name string) bool, visit func(Origin) error) error {
	read := func(text string) error {
		p := fieldParser{rest: text}
		version := p.word()
		o := Origin{At: time.UnixMicro(p.number()), Size: p.number(), Source: p.quoted(), Name: p.quoted(), As: p.quoted()}
		if version != originVersion || p.failed || !matches(o.Name) && !matches(o.As) {
			return ctx.Err()
		}
		return visit(o)
	}
	return eachSource(outbox, func(dir disk.Dir) error {
		for _, name := range []string{oldOriginsName, originsName} {
			f, err := dir.Open(name)
			if err == nil {
				_, _, err = readLines(f, read)
				err = errors.Join(err, f.Close())
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}
