package fetch

import (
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
	manifestPrefix = "manifest."
	manifestMagic  = "bucket-relay manifest 1 "
	// manifestFiles is the number of downloads that share the two syncs of one manifest. After a crash, it is
	// unknown which of them were opened.
	manifestFiles = 64
)

func manifestName(number int) string { return manifestPrefix + strconv.Itoa(number) }

func parseManifestName(name string) (number int, ok bool) {
	number, err := strconv.Atoi(strings.TrimPrefix(name, manifestPrefix))
	return number, err == nil && number > 0 && manifestName(number) == name
}

// manifestEntry says which version a staged file holds. The server may never list that version again.
type manifestEntry struct {
	remote.Version
	source   string
	manifest int // its number, which is higher for a later download; 0 in the zero value
}

func (e manifestEntry) isKnown() bool { return e.manifest > 0 }

// manifests is the content of the manifests in a source's directory.
type manifests struct {
	numbers []int                    // of all manifests, in ascending order after read
	unused  []int                    // the manifests that describe no existing file
	entries map[string]manifestEntry // by ID, only for existing files
}

// read reads the entries with the given IDs.
func (m *manifests) read(dir disk.Dir, ids map[string]bool) error {
	slices.Sort(m.numbers)
	m.entries = map[string]manifestEntry{}
	for _, number := range m.numbers {
		isUsed := false
		if len(ids) > 0 {
			err := readManifest(dir, number, func(e manifestEntry) {
				if id := stagedID(e.Version); ids[id] {
					m.entries[id] = e
					isUsed = true
				}
			})
			if err != nil {
				return err
			}
		}
		if !isUsed {
			m.unused = append(m.unused, number)
		}
	}
	return nil
}

// last returns the highest number, or 0.
func (m *manifests) last() int {
	if len(m.numbers) == 0 {
		return 0
	}
	return m.numbers[len(m.numbers)-1]
}

// readManifest calls visit for each intact line. A missing file has none.
func readManifest(dir disk.Dir, number int, visit func(manifestEntry)) error {
	f, err := dir.Open(manifestName(number))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // opened for reading
	source := ""
	_, _, err = connector.ReadLines(f, func(text string) error {
		rest, isHeader := strings.CutPrefix(text, manifestMagic)
		p := fieldParser{rest: rest}
		if isHeader {
			source = p.quoted()
			return nil
		}
		v := remote.Version{Size: p.number(), ModTime: time.Unix(p.number(), 0).UTC(), Name: p.quoted(), ETag: p.quoted()}
		if p.failed {
			return &remote.Failure{
				Reason: filepath.Join(dir.Path(), manifestName(number)) + " was written by a newer version of bucket-relay",
				Remedy: "upgrade bucket-relay",
			}
		}
		visit(manifestEntry{v, source, number})
		return nil
	})
	return err
}

// writeManifest creates a manifest. The caller must sync the directory.
func (s *store) writeManifest(number int, source string, versions []remote.Version) error {
	text := connector.AppendLine(nil, manifestMagic+strconv.Quote(source))
	for _, v := range versions {
		text = connector.AppendLine(text, fmt.Sprintf("%d %d %q %q", v.Size, v.ModTime.Unix(), v.Name, v.ETag))
	}
	f, err := s.Stage.Create(manifestName(number), 0o640)
	if err != nil {
		return err
	}
	s.grantAccess(manifestName(number))
	if _, err := f.Write(text); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}
