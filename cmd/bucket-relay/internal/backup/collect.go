package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// program is the name of the configuration directory, and the prefix of the systemd units.
const program = "bucket-relay"

// unsaved lists the entries of a data directory that a successor must not get. All others are saved.
var unsaved = []string{
	datadir.RaftDir, datadir.TableFile, // the snapshot replaces them
	datadir.LockFile, datadir.TokenFile, datadir.LocalTokenFile, datadir.PausesFile, datadir.AbsentFile, // they belong to the lost process
	// they describe the lost disks
	datadir.LedgersFile, datadir.InboxesFile, datadir.DirectoriesFile, datadir.FormersFile, datadir.OutboxesFile,
	datadir.StraysFile,                     // it does too
	datadir.PermitFile,                     // it would let a successor form a second network
	datadir.BackupFile,                     // it describes the previous backup
	datadir.RestoreFile,                    // it describes the previous restore
	datadir.ResetFile, datadir.PreviousDir, // they describe other nodes
	datadir.HistoryDir, "lost+found",
}

// Source is a running member on this machine.
type Source struct {
	Config   config.Config
	NodeID   string
	Raft     string // its advertised raft address
	Snapshot []byte
	UnitDir  string // the directory with the operator's systemd units; "" to save none
}

// Collect reads a member's files. It fails if a file is unreadable or a configured directory is missing.
// It omits earlier backups.
func Collect(s Source) (Archive, error) {
	cfg := s.Config
	c := collector{entries: map[string]Entry{}, skip: map[string]bool{}}
	for _, dir := range slices.DeleteFunc(cfg.WritableDirs(), func(dir string) bool { return dir == cfg.DataDir }) {
		if err := c.addSpool(dir); errors.Is(err, fs.ErrNotExist) || mount.IsUnreachable(err) {
			return Archive{}, fmt.Errorf("%w; a backup records the permissions of each configured directory, so mount or restore it, or remove it from %s", err, cfg.File)
		} else if err != nil {
			return Archive{}, err
		}
	}
	for _, name := range unsaved {
		c.skip[filepath.Join(cfg.DataDir, name)] = true
	}
	omitted, err := c.addCopies(cfg)
	errs := []error{err, c.addTree(cfg.DataDir)}
	for _, file := range cfg.Files() {
		errs = append(errs, c.add(file, KindFile))
	}
	if dir := filepath.Dir(cfg.File); filepath.Base(dir) == program { // any other directory may hold unrelated files
		c.skip[filepath.Join(dir, "relay.log")] = true
		errs = append(errs, c.addTree(dir), c.addConnectorDirs(dir))
	}
	units, err := c.addUnits(s.UnitDir)
	if err := errors.Join(append(errs, err)...); err != nil {
		return Archive{}, err
	}
	return Archive{
		Snapshot:       s.Snapshot,
		OmittedRecords: omitted,
		Manifest: Manifest{
			Version: formatVersion,
			Saved:   time.Now().UTC().Truncate(time.Second),
			Name:    cfg.Name,
			NodeID:  s.NodeID,
			Raft:    s.Raft,
			Config:  cfg.File,
			DataDir: cfg.DataDir,
			Units:   units,
			Listen:  withoutEmpty([]string{cfg.Raft, cfg.Gossip}),
			Entries: slices.SortedFunc(maps.Values(c.entries), func(a, b Entry) int { return strings.Compare(a.Path, b.Path) }),
		},
	}, nil
}

func withoutEmpty(paths []string) []string {
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// collector gathers the entries of an archive.
type collector struct {
	entries map[string]Entry // by path
	skip    map[string]bool  // paths that addTree does not enter
}

// add adds a path and its parents. A symbolic link is saved as its target.
func (c collector) add(path string, kind Kind) error { return c.addWith(readEntry, path, kind) }

func (c collector) addWith(read func(string, Kind) (Entry, error), path string, kind Kind) error {
	old, isKnown := c.entries[path]
	isRoot := path == filepath.Dir(path)
	isKnownParent := isKnown && kind == KindParent
	if isRoot || isKnownParent {
		return nil
	}
	e, err := read(path, kind)
	if kind == KindParent && errors.Is(err, fs.ErrPermission) { // the caller cannot restore it either
		return nil
	} else if err != nil {
		return err
	}
	e.Mount = old.Mount
	c.entries[path] = e
	return c.addWith(readParent, filepath.Dir(path), KindParent)
}

// readParent is readEntry for a parent of a saved path, which may be behind a link that is accepted only for the whole
// path. The link's maker gains nothing, because only the permissions of a directory are read.
func readParent(path string, kind Kind) (Entry, error) {
	e, err := readEntry(path, kind)
	if !safepath.IsRejectedLink(err) {
		return e, err
	}
	e, err = readEntry(config.Resolve(path), kind)
	e.Path = path
	return e, err
}

func readEntry(path string, kind Kind) (Entry, error) {
	e := Entry{Path: path, Kind: kind}
	err := perm.WithFile(path, func(f *os.File, info fs.FileInfo) (err error) {
		switch {
		case kind != KindFile && !info.IsDir():
			return fmt.Errorf("%s is not a directory; move it away", path)
		case kind == KindFile && !info.Mode().IsRegular():
			return fmt.Errorf("%s is not a regular file; move it away", path)
		case kind == KindFile:
			e.content, err = readLimited(f)
			if err != nil {
				return fmt.Errorf("read %s: %w", path, err)
			}
		}
		e.Permissions, err = readPermissions(f, info)
		return err
	})
	return e, err
}

// addSpool adds a directory without its content, and marks the mount point that holds it.
func (c collector) addSpool(dir string) error {
	if err := c.add(dir, KindDirectory); err != nil {
		return err
	}
	c.skip[dir] = true
	for e := c.entries[dir]; e.Path != ""; e = c.entries[filepath.Dir(e.Path)] {
		e.Mount, _ = mount.IsPoint(e.Path)
		if e.Mount {
			c.entries[e.Path] = e
			break
		}
	}
	return nil
}

// addTree adds a file, or a directory with its content. It omits sockets, devices, temporary files and backups.
func (c collector) addTree(path string) error {
	if c.skip[path] || strings.HasSuffix(path, safepath.PartialSuffix) {
		return nil
	}
	info, err := safepath.Stat(path)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular() && !isBackup(path):
		return c.add(path, KindFile)
	case !info.IsDir():
		return nil
	}
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return err
	}
	names, err := dir.Readdirnames(0)
	if err := errors.Join(err, dir.Close(), c.add(path, KindDirectory)); err != nil {
		return err
	}
	for _, name := range names {
		if err := c.addTree(filepath.Join(path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) { // the node is running
			return err
		}
	}
	return nil
}

// isBackup reports whether a file begins like an archive. The caller reports a file that cannot be read.
func isBackup(path string) (is bool) {
	_ = perm.WithFile(path, func(f *os.File, _ fs.FileInfo) error {
		is = beginsWithManifest(f)
		return nil
	})
	return is
}

// addConnectorDirs adds the directories that the arguments of the units of each and fetch name.
func (c collector) addConnectorDirs(configDir string) error {
	for _, e := range slices.Collect(maps.Values(c.entries)) {
		if filepath.Base(e.Path) != "options" || !isBelow(e.Path, configDir) {
			continue
		}
		for _, path := range setup.PathsInOptions(string(e.content)) {
			if info, err := safepath.Stat(path); err != nil || !info.IsDir() {
				continue
			}
			if err := c.add(filepath.Clean(path), KindParent); err != nil {
				return err
			}
		}
	}
	return nil
}

// addUnits adds the program's unit files and drop-ins, and returns the enabled units other than the node's.
func (c collector) addUnits(dir string) (enabled []string, _ error) {
	if dir == "" {
		return nil, nil
	}
	names, _ := fs.Glob(os.DirFS(dir), program+"*") // the patterns are valid
	for _, name := range names {
		if err := c.addTree(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	links, _ := fs.Glob(os.DirFS(dir), "*.wants/"+program+"-*")
	for _, link := range links {
		enabled = append(enabled, filepath.Base(link))
	}
	slices.Sort(enabled)
	return slices.Compact(enabled), nil
}

func isBelow(path, dir string) bool { return strings.HasPrefix(path, dir+string(filepath.Separator)) }

// maxRecordBytes limits the records of copied directories, so that a large tree cannot prevent a backup.
const maxRecordBytes = maxBytes / 2

// addCopies adds the records of the copied directories, but no queued copies. It returns the directories whose record is too large.
func (c collector) addCopies(cfg config.Config) (omitted []string, _ error) {
	c.skip[filepath.Join(cfg.DataDir, config.CopiesDir)] = true
	c.skip[filepath.Join(cfg.DataDir, config.ArchivesDir)] = true // a backup has no delivered files either
	left := int64(maxRecordBytes)
	for _, u := range cfg.Uploaders {
		if u.Copy == "" {
			continue
		}
		// The directory is the producer's, so a restore only creates it if it is missing.
		if err := c.add(u.Copy, KindParent); err != nil {
			return nil, fmt.Errorf("%w; mount or restore the copied directory, or close it", err)
		}
		// This flag file makes a member wait if it is restored without the record.
		if needsLogFlag := filepath.Join(u.Spool, copydir.NeedsLogPath); exists(needsLogFlag) {
			if err := c.add(needsLogFlag, KindFile); err != nil {
				return nil, err
			}
		}
		record := filepath.Join(u.Spool, copydir.LogPath)
		switch info, err := safepath.Stat(record); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, err
		case info.Size() > left:
			omitted = append(omitted, u.Copy)
		default:
			left -= info.Size()
			if err := c.add(record, KindFile); err != nil {
				return nil, err
			}
		}
	}
	return omitted, nil
}
