package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// idLength is the length of a result of stagedID.
const idLength = 32

// The endings of a staged file's name, other than a number.
const (
	wholeEnding       = "whole"
	replacementEnding = "new"
)

// stagedFile is a file in the source's directory that holds the content of a version, or its start. It exists
// from before the remote file is opened.
type stagedFile struct {
	id      string // see stagedID
	synced  int64  // this many bytes are durable; 0 if isWhole
	isWhole bool   // the content is complete, verified and durable
}

func (f stagedFile) name() string {
	if f.isWhole {
		return f.id + "." + wholeEnding
	}
	return f.id + "." + strconv.FormatInt(f.synced, 10)
}

// replacementName is the name of the file with which another attempt starts from the beginning.
func (f stagedFile) replacementName() string { return f.id + "." + replacementEnding }

func parseStagedName(name string) (f stagedFile, ok bool) {
	id, ending, _ := strings.Cut(name, ".")
	synced, _ := strconv.ParseInt(ending, 10, 64) // the comparison of the names rejects other endings
	f = stagedFile{id: id, synced: synced, isWhole: ending == wholeEnding}
	return f, len(id) == idLength && synced >= 0 && f.name() == name
}

// earlierFile is a staged file that an earlier round or process has left.
type earlierFile struct {
	stagedFile
	manifestEntry       // zero if no manifest has the file, as after release 0.5.0
	length        int64 // of the staged file
}

// stage is the downloads in a source's directory at one moment.
type stage struct {
	files        map[string]earlierFile // by ID
	dead         []deadFile
	manifests    manifests
	replacements []string // see stagedFile.replacementName

	// The values are the number of the last listing that had the entry.
	listed    map[string]uint32 // the remote names of the files
	unchanged map[string]uint32 // the IDs of the files
	unlisted  map[string]uint32 // the remote directories that could not be read
}

// readStage reads a source's directory, and changes nothing.
func readStage(dir disk.Dir) (*stage, error) {
	s := &stage{files: map[string]earlierFile{}, listed: map[string]uint32{}, unchanged: map[string]uint32{}, unlisted: map[string]uint32{}}
	err := disk.Each(dir, func(e disk.Entry) error {
		if file, ok := parseStagedName(e.Name); ok {
			s.files[file.id] = earlierFile{stagedFile: file}
		} else if dead, ok := parseDeadName(e.Name); ok {
			s.dead = append(s.dead, dead)
		} else if number, ok := parseManifestName(e.Name); ok {
			s.manifests.numbers = append(s.manifests.numbers, number)
		} else if id, ending, _ := strings.Cut(e.Name, "."); len(id) == idLength && ending == replacementEnding {
			s.replacements = append(s.replacements, e.Name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := s.manifests.read(dir, s.ids()); err != nil {
		return nil, err
	}
	slices.SortFunc(s.dead, compareDead)
	for id, file := range s.files {
		st, err := dir.Stat(file.name())
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a node reads the directory while the fetcher changes it
			return nil, err
		}
		file.manifestEntry = s.manifests.entries[id]
		file.length = st.Size
		s.files[id] = file
		s.listed[file.Name] = 0 // observe records only the names that have an entry
	}
	return s, nil
}

// ids returns the IDs of the staged files and the dead letters.
func (s *stage) ids() map[string]bool {
	ids := map[string]bool{}
	for id := range s.files {
		ids[id] = true
	}
	for _, dead := range s.dead {
		ids[dead.id] = true
	}
	return ids
}

// observe records an entry of the listing with the given number. It includes the names that are not selected.
func (s *stage) observe(e remote.Entry, listing uint32) {
	if _, ok := s.listed[e.Name]; ok {
		s.listed[e.Name] = listing
		s.unchanged[stagedID(e.Version)] = listing
	}
	if e.Kind == remote.Unlisted && len(s.files) > 0 {
		s.unlisted[e.Name] = listing
	}
}

// isUnlisted reports whether a name is below a directory that a listing could not read.
func (s *stage) isUnlisted(name string, listing uint32) bool {
	for i := range len(name) {
		if name[i] == '/' && s.unlisted[name[:i]] == listing {
			return true
		}
	}
	return false
}

// tidyStage removes the manifests that describe no file any more, and counts the dead letters. No download is running.
func (f *fetcher) tidyStage() error {
	dir := f.store.Stage
	s, err := readStage(dir)
	if err != nil {
		return err
	}
	f.summary.DeadLetters = len(s.dead)
	if len(s.manifests.numbers) == 0 {
		return nil
	}
	if err := dir.Sync(); err != nil { // a power cut must not bring back a staged file without its manifest
		return err
	}
	for _, number := range s.manifests.unused {
		if err := dir.Remove(manifestName(number)); err != nil {
			return err
		}
	}
	return nil
}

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
