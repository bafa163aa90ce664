package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// dueFile is a staged file that is whole and durable, with its record.
type dueFile struct {
	*record
	staged stagedFile
	length int64 // of the staged file; the record has the listed size
}

func newDueFile(v remote.Version, staged stagedFile, length int64) dueFile {
	return dueFile{&record{Version: v, state: published, as: v.Name}, staged, length}
}

// publish publishes files in order. After an error, only recover can determine which files are due.
func (f *fetcher) publish(files []dueFile) error {
	for len(files) > 0 {
		n := 0
		names := map[string]bool{}
		for ; n < len(files) && !names[files[n].Name]; n++ { // the ledger has one record for each name
			names[files[n].Name] = true
		}
		if err := f.publishBatch(files[:n]); err != nil {
			return err
		}
		files = files[n:]
	}
	return nil
}

// publishBatch performs the steps F2 to F5.
func (f *fetcher) publishBatch(files []dueFile) error {
	if err := f.store.Stage.Sync(); err != nil { // a record without its staged file would count as published
		return err
	}
	disk.Crash(disk.PointFetchStaged)
	for _, file := range files {
		if f.isListed(file.Version) {
			file.nameListed = f.listing.number
			file.versionListed = f.listing.number
		}
		file.mayBeMessage = f.cfg.mayBeMailbox()
		f.reportIfGrown(file.Version)
		f.ledger.set(file.record)
	}
	if err := f.ledger.commit(); err != nil {
		return err
	}
	disk.Crash(disk.PointFetchRecorded)
	return f.moveIntoOutbox(files)
}

// isListed reports whether the last listing had a version as a new file.
func (f *fetcher) isListed(v remote.Version) bool { return f.listing.fresh[v.Name].Same(v) }

// recover loads the ledger, and publishes the staged files that it records.
func (f *fetcher) recover() (err error) {
	if err := f.store.SyncDirs(); err != nil {
		return err
	}
	f.ledger, err = loadLedger(f.store.Stage, f.cfg.location)
	if err != nil {
		return err
	}
	f.ledger.grantAccess = f.store.grantAccess
	if f.ledger.damaged > 0 {
		f.cfg.OnError(fmt.Errorf("%d lines of %s are damaged, so their files may be fetched again; check the disk", f.ledger.damaged, filepath.Join(f.store.Stage.Path(), ledgerName)))
	}
	if err := f.ledger.makeDurable(); err != nil {
		return err
	}
	f.stage, err = readStage(f.store.Stage)
	if err != nil {
		return err
	}
	var due []dueFile
	for _, r := range f.ledger.records {
		if r.state != published {
			continue
		}
		f.store.Root.MarkUnsynced(r.as) // a killed process may have moved the file into a subdirectory
		if len(f.stage.files) > 0 {
			if file, ok := f.stage.files[stagedID(r.Version)]; ok {
				due = append(due, dueFile{r, file.stagedFile, file.length})
			}
		}
	}
	slices.SortFunc(due, func(a, b dueFile) int { return compareVersions(a.Version, b.Version) })
	return f.moveIntoOutbox(due)
}

// moveIntoOutbox performs the steps F4 and F5 for recorded files.
func (f *fetcher) moveIntoOutbox(files []dueFile) error {
	var moved []dueFile
	var err error
	origins := &originLog{store: f.store, source: f.cfg.location}
	for _, file := range files {
		if err = f.moveFile(file, origins); err == nil {
			origins.confirm()
			moved = append(moved, file)
			disk.Crash(disk.PointFetchMoved)
		} else if err = f.withdraw(file, err); err != nil {
			break
		}
	}
	if err := origins.close(); err != nil {
		f.warnOnce(originsName, message.Errorf("%s will not show where some files came from: %w", message.Run("trace"), err))
	}
	err = cmp.Or(err, f.store.Root.Sync())
	for _, r := range moved { // even after an error, because recovery will not see these files
		f.summary.Fetched++
		f.summary.Bytes += r.length
		f.advance()
		result := resultOf(r.Version, Fetched)
		result.Size = r.length
		result.PublishedAs = r.as
		f.cfg.Report(result)
	}
	if err != nil || len(moved) == 0 {
		return err
	}
	disk.Crash(disk.PointFetchPublished)
	return f.store.Stage.Sync() // a staged name that returned after a power cut would be published again
}

// moveFile moves a file into the outbox. If its name is taken, the record gets the other name first, because the removal of
// the remote file depends on it.
func (f *fetcher) moveFile(file dueFile, origins *originLog) error {
	as, err := f.store.Publish(file.staged.name(), file.Name, func(as string) error {
		if as != file.as {
			file.as = as
			f.ledger.set(file.record)
			if err := f.ledger.commit(); err != nil {
				return err
			}
		}
		if f.lastPublished == "" || f.lastPublished >= as { // an ordered outbox sorts files of the same time by name
			if err := f.awaitClockTick(file); err != nil {
				return err
			}
		}
		origins.propose(file)
		return nil
	})
	if err == nil {
		f.lastPublished = as
		f.store.owner.handOverParents(f.store.Root, as)
	}
	return err
}

func (f *fetcher) awaitClockTick(file dueFile) error {
	stage, err := f.store.Stage.Self()
	if err != nil {
		return err
	}
	content, err := f.store.Stage.Open(file.staged.name())
	if err != nil {
		return err
	}
	if err = connector.AwaitClockTick(content, localModTime(file.Version), stage.Changed()); errors.Is(err, fs.ErrPermission) {
		err = nil // another user's process has staged the file
	}
	return errors.Join(err, content.Close())
}

// withdraw undoes the record of a file that the outbox does not accept, so that the file holds up no other. The
// file stays staged for the next round. withdraw returns moveErr if that error concerns all files.
func (f *fetcher) withdraw(file dueFile, moveErr error) error {
	concernsFile := slices.ContainsFunc([]error{fs.ErrPermission, syscall.ENAMETOOLONG, syscall.EINVAL, syscall.EILSEQ, syscall.EXDEV},
		func(cause error) bool { return errors.Is(moveErr, cause) })
	if !concernsFile || !f.ledger.isSound {
		return moveErr
	}
	if _, err := f.store.Stage.Stat(file.staged.name()); err != nil {
		return moveErr
	}
	f.ledger.forget(file.Name)
	if err := f.ledger.commit(); err != nil { // until then, a missing staged file would count as published
		return err
	}
	if mayBeFixed := errors.Is(moveErr, fs.ErrPermission) || errors.Is(moveErr, syscall.EXDEV); !mayBeFixed && !f.isListed(file.Version) {
		return f.abandon(earlierFile{file.staged, f.stage.manifests.entries[file.staged.id], file.length}, rejected)
	}
	f.fail(file.Version, &remote.Failure{
		Cause:  remote.Rejected,
		Reason: "cannot move the file into the outbox: " + disk.RootCauseText(moveErr),
		Remedy: "give this user write access to the file's directory in " + f.cfg.Out + ", and use a local file system that allows its name",
	})
	return nil
}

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
