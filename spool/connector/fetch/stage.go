package fetch

import (
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"strings"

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
