package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// sweepStaged compares the files that earlier rounds have left with the current listing. Afterwards f.stage has
// only whole files, and partial files whose version is still listed or may be. No staged file is due.
func (f *fetcher) sweepStaged() error {
	for _, name := range f.stage.replacements {
		if err := f.store.Stage.Remove(name); err != nil {
			return err
		}
	}
	if len(f.stage.files) == 0 {
		return nil
	}
	fresh := map[string]remote.Version{}
	for _, c := range f.listing.fresh {
		if id := stagedID(c.Version); f.stage.files[id].id == id {
			fresh[id] = c.Version
		}
	}
	ordinaryDirs := sync.OnceValue(f.ordinaryDirs)
	for _, file := range f.stage.sorted() {
		var err error
		switch v, isFresh := fresh[file.id]; {
		case isFresh:
			file.Version = v
			f.stage.files[file.id] = file
			err = f.releaseSpace(file)
		case !file.isKnown():
			err = f.abandon(file, interrupted)
		case file.isWhole, f.stage.isUnlisted(file.Name, f.listing.number):
		case f.stage.listed[file.Name] != f.listing.number:
			err = f.abandon(file, vanished)
		case f.stage.unchanged[file.id] == f.listing.number, !f.cfg.mayBeMailbox(), !file.mayBeComplete() && ordinaryDirs()[path.Dir(file.Name)]:
			err = f.discard(file)
		default: // a mailbox server may have consumed it, and now offers its next message
			err = f.abandon(file, interrupted)
		}
		if err != nil {
			return err
		}
	}
	return f.store.Stage.Sync()
}

// mayBeComplete reports whether a partial file may lack only its verification.
func (e earlierFile) mayBeComplete() bool {
	return e.length > 0 && (e.length == e.Size || e.Size == 0)
}

// ordinaryDirs returns the remote directories that are known to be no mailbox.
func (f *fetcher) ordinaryDirs() map[string]bool {
	dirs := map[string]bool{}
	for name, r := range f.ledger.records {
		if r.outlivesDownload() {
			dirs[path.Dir(name)] = true
		}
	}
	return dirs
}

// releaseSpace empties a partial file that cannot be resumed if the next attempt needs its space. The server still lists it.
func (f *fetcher) releaseSpace(file earlierFile) error {
	if file.isWhole || file.length == 0 || f.cfg.canResume(file.Version, file.stagedFile) {
		return nil
	}
	space, err := f.store.Stage.Space()
	if err != nil || space.Shortage(space.Reserve(), max(file.length, file.Size)) == "" {
		return err
	}
	content, err := f.store.Stage.Append(file.name())
	if err != nil {
		return err
	}
	return errors.Join(content.Truncate(0), content.Close())
}

// abandon makes a dead letter of a file that no download will finish. An empty file is removed instead, unless
// it shows that a mailbox server may have consumed a file.
func (f *fetcher) abandon(file earlierFile, cause deadCause) error {
	delete(f.stage.files, file.id)
	if file.length == 0 && (!file.isKnown() || !f.cfg.mayBeMailbox()) {
		return f.store.Stage.Remove(file.name())
	}
	dead, err := makeDead(f.store.Stage, file.stagedFile, cause)
	if err != nil {
		return err
	}
	f.reportDead(dead, file.manifestEntry, file.length, nil)
	return nil
}

// discard removes a partial file whose name the server still has.
func (f *fetcher) discard(file earlierFile) error {
	delete(f.stage.files, file.id)
	if err := f.store.Stage.Remove(file.name()); err != nil {
		return err
	}
	if _, isReplaced := f.listing.fresh[file.Name]; isReplaced && file.length > 0 {
		f.cfg.Report(resultOf(file.Version, Replaced))
	}
	return nil
}

// sorted returns the files in the order in which their downloads began.
func (s *stage) sorted() (files []earlierFile) {
	for _, file := range s.files {
		files = append(files, file)
	}
	slices.SortFunc(files, func(a, b earlierFile) int {
		return cmp.Or(cmp.Compare(a.manifest, b.manifest), compareVersions(a.Version, b.Version), cmp.Compare(a.id, b.id))
	})
	return files
}

// withWholeFiles returns the versions of the whole staged files together with the given ones, in the order of publication.
// The versions of one name keep the order in which they were listed, whatever their times.
func (s *stage) withWholeFiles(ready []remote.Version) []remote.Version {
	var all []remote.Version
	byName := map[string][]remote.Version{}
	for _, file := range s.sorted() {
		if file.isWhole && file.Name != "" {
			all = append(all, file.Version)
			byName[file.Name] = append(byName[file.Name], file.Version)
		}
	}
	if len(all) == 0 {
		return ready
	}
	for _, v := range ready {
		if !s.hasWhole(v) {
			all = append(all, v)
			byName[v.Name] = append(byName[v.Name], v)
		}
	}
	slices.SortFunc(all, compareVersions)
	for i, v := range all { // the places of one name get its versions in their original order
		all[i] = byName[v.Name][0]
		byName[v.Name] = byName[v.Name][1:]
	}
	return all
}

func (s *stage) hasWhole(v remote.Version) bool {
	return len(s.files) > 0 && s.files[stagedID(v)].isWhole
}

// publishWhole publishes the whole staged files without a listing, ahead of any older file that is still on the server.
func (f *fetcher) publishWhole() (err error) {
	if f.ledger == nil {
		if err := f.recover(); err != nil {
			return err
		}
	}
	f.stage, err = readStage(f.store.Stage)
	if err != nil {
		return err
	}
	var files []dueFile
	for _, v := range f.stage.withWholeFiles(nil) {
		file := f.stage.files[stagedID(v)]
		files = append(files, newDueFile(v, file.stagedFile, file.length))
	}
	return cmp.Or(f.publish(files), f.tidyStage())
}

// stopWaiting publishes the whole files that wait for their turn while fetching is blocked, unless Config.Ordered
// forbids that. The blocker is already reported, so an error is only a warning.
func (f *fetcher) stopWaiting() {
	if f.cfg.Ordered || f.checkInPlace() != nil {
		return
	}
	if s, err := readStage(f.store.Stage); err != nil || len(s.files) == 0 {
		return
	}
	if err := f.publishWhole(); err != nil {
		_ = f.closeLedger() // the next round recovers
		f.warnOnce(wholeEnding, fmt.Errorf("finished downloads stay in %s for now: %w", f.store.Stage.Path(), err))
	}
}

// emptyStage publishes the whole staged files of a source that is retired. It keeps each partial file as a dead
// letter, unless reading cannot have consumed the remote file.
func (f *fetcher) emptyStage() error {
	if err := f.publishWhole(); err != nil {
		return err
	}
	if failed := f.failures.describe(); failed.Count > 0 {
		return fmt.Errorf("%q is downloaded, and may be the only copy: %s; %s", failed.Example, failed.Reason, failed.Remedy)
	}
	s, err := readStage(f.store.Stage)
	if err != nil {
		return err
	}
	for _, name := range s.replacements {
		err = cmp.Or(err, f.store.Stage.Remove(name))
	}
	for _, file := range s.sorted() {
		if f.cfg.mayBeMailbox() {
			err = cmp.Or(err, f.abandon(file, interrupted))
		} else {
			err = cmp.Or(err, f.discard(file))
		}
	}
	return cmp.Or(err, f.tidyStage())
}
