package backup

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"time"
)

const (
	formatVersion = 1
	manifestName  = "manifest.json"
	snapshotName  = "network.snap"
	// maxBytes limits the content of an archive, which is held in memory.
	maxBytes = 256 << 20
)

// Archive is the backup of one member.
type Archive struct {
	Manifest
	Snapshot []byte
	// OmittedRecords has the copied directories whose record was too large to save. It is not stored.
	OmittedRecords []string
}

// Manifest describes a member and its paths. All paths are absolute.
type Manifest struct {
	Version int       `json:"version"`
	Saved   time.Time `json:"saved"`
	Name    string    `json:"name"`
	NodeID  string    `json:"node_id"`
	Raft    string    `json:"raft"`   // the member's advertised raft address
	Listen  []string  `json:"listen"` // the addresses on which raft and gossip listen
	Config  string    `json:"config"`
	DataDir string    `json:"data_dir"`
	Units   []string  `json:"units,omitempty"` // the enabled systemd units beside the node's own
	Entries []Entry   `json:"entries"`         // each directory precedes its content
}

// Kind says how a path is restored.
type Kind string

// The kinds of entries.
const (
	KindFile      Kind = "file"
	KindDirectory Kind = "directory" // gets its permissions even if it exists
	KindParent    Kind = "parent"    // a directory that other programs use too; it is created if it is missing
)

// Entry is a file or directory.
type Entry struct {
	Path string `json:"path"`
	Kind Kind   `json:"kind"`
	// Mount is set if another file system began here that held an outbox, inbox or archive.
	Mount bool `json:"mount,omitempty"`
	Permissions

	content []byte
}

func (e Entry) archiveName() string { return path.Join("files", filepath.ToSlash(e.Path)) }

// Encode returns the archive's file.
func (a Archive) Encode() ([]byte, error) {
	manifest, err := json.MarshalIndent(a.Manifest, "", "  ")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	w := tar.NewWriter(compressed)
	err = a.pack(w, manifest)
	if err := errors.Join(err, w.Close(), compressed.Close()); err != nil {
		return nil, err
	}
	_, err = Decode(bytes.NewReader(out.Bytes())) // never return a backup that cannot be read
	return out.Bytes(), err
}

// pack writes the manifest, the snapshot and the content of each file.
func (a Archive) pack(w *tar.Writer, manifest []byte) error {
	add := func(name string, content []byte) error {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: a.Saved}); err != nil {
			return err
		}
		_, err := w.Write(content)
		return err
	}
	if err := add(manifestName, manifest); err != nil {
		return err
	}
	if err := add(snapshotName, a.Snapshot); err != nil {
		return err
	}
	for _, e := range a.Entries {
		if e.Kind != KindFile {
			continue
		}
		if err := add(e.archiveName(), e.content); err != nil {
			return err
		}
	}
	return nil
}

// Decode reads and verifies a whole archive.
func Decode(r io.Reader) (a Archive, err error) {
	const incomplete = "not a complete archive from 'bucket-relay backup save': %w"
	files, err := unpack(r)
	if err != nil {
		return a, fmt.Errorf(incomplete, err)
	}
	if err := json.Unmarshal(files[manifestName], &a.Manifest); err != nil {
		return a, fmt.Errorf(incomplete, err)
	}
	if a.Version != formatVersion {
		return a, fmt.Errorf("the backup has format %d, and this version reads format %d; install the version that saved it", a.Version, formatVersion)
	}
	a.Snapshot = files[snapshotName]
	for i, e := range a.Entries {
		content, found := files[e.archiveName()]
		if !filepath.IsAbs(e.Path) || filepath.Clean(e.Path) != e.Path || found != (e.Kind == KindFile) {
			return a, fmt.Errorf("the backup is damaged: invalid entry %q", e.Path)
		}
		a.Entries[i].content = content
	}
	for _, needed := range []string{a.Config, a.DataDir, a.identityFile()} {
		if a.entry(needed).Path == "" {
			return a, fmt.Errorf("the backup is damaged: it lacks %q", needed)
		}
	}
	return a, nil
}

// entry returns the zero Entry for a path that the archive lacks.
func (a Archive) entry(path string) Entry {
	for _, e := range a.Entries {
		if e.Path == path {
			return e
		}
	}
	return Entry{}
}

// beginsWithManifest reports whether r is an archive of any version, even a truncated one.
func beginsWithManifest(r io.Reader) bool {
	compressed, err := gzip.NewReader(r)
	if err != nil {
		return false
	}
	content := tar.NewReader(compressed)
	if header, err := content.Next(); err != nil || header.Name != manifestName {
		return false
	}
	var m struct {
		NodeID  string `json:"node_id"`
		DataDir string `json:"data_dir"`
	}
	return json.NewDecoder(io.LimitReader(content, maxBytes)).Decode(&m) == nil && m.NodeID != "" && m.DataDir != ""
}

func unpack(r io.Reader) (map[string][]byte, error) {
	compressed, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	raw, err := readLimited(compressed) // verifies the checksum at the end
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	content := tar.NewReader(bytes.NewReader(raw))
	for {
		header, err := content.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return nil, err
		}
		files[header.Name], err = readLimited(content)
		if err != nil {
			return nil, err
		}
	}
}

func readLimited(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if len(raw) > maxBytes {
		return nil, fmt.Errorf("a backup can hold at most %d MiB", maxBytes>>20)
	}
	return raw, err
}
