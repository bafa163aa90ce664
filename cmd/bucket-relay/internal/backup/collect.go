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
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// program is the name of the configuration directory, and the prefix of the systemd units.
const program = "bucket-relay"

// unsaved lists the entries of a data directory that a successor must not get. All others are saved.
var unsaved = []string{
	datadir.RaftDir, datadir.TableFile, // the snapshot replaces them
	datadir.LockFile, datadir.TokenFile, datadir.PausesFile, // they belong to the lost process
	datadir.LedgersFile, datadir.InboxesFile, datadir.DirectoriesFile, datadir.FormersFile, // they describe the lost disks
	datadir.HistoryDir, "lost+found",
}

// Source is a running member on this machine.
type Source struct {
	Config   config.Config
	NodeID   string
	Raft     string // its advertised raft address
	Snapshot []byte
	UnitDir  string // the directory with the operator's systemd units; "" to save none
	Output   string // absolute path of the archive, which must not contain its predecessor; "" for a stream
}

// Collect reads a member's files. It fails if a file is unreadable or a configured directory is missing.
// It rejects an Output in an outbox.
func Collect(s Source) (Archive, error) {
	if outbox := s.outboxOfOutput(); outbox != "" {
		return Archive{}, fmt.Errorf("the outbox %s would send the network key to its receivers; choose another directory, and encrypt the archive before you send it", outbox)
	}
	cfg, c := s.Config, collector{entries: map[string]Entry{}, skip: map[string]bool{s.Output: true}}
	for _, dir := range spoolsOf(cfg) {
		if err := c.addSpool(dir); errors.Is(err, fs.ErrNotExist) {
			return Archive{}, fmt.Errorf("%w; a backup records the permissions of each configured directory, so mount or restore it, or remove it from %s", err, cfg.File)
		} else if err != nil {
			return Archive{}, err
		}
	}
	for _, name := range unsaved {
		c.skip[filepath.Join(cfg.DataDir, name)] = true
	}
	errs := []error{c.addTree(cfg.DataDir)}
	for _, file := range filesOf(cfg) {
		errs = append(errs, c.add(file, KindFile))
	}
	if dir := filepath.Dir(cfg.File); filepath.Base(dir) == program { // any other directory may hold unrelated files
		c.skip[filepath.Join(dir, "relay.log")] = true
		errs = append(errs, c.addTree(dir), c.addSidecarDirs(dir))
	}
	units, err := c.addUnits(s.UnitDir)
	if err := errors.Join(append(errs, err)...); err != nil {
		return Archive{}, err
	}
	return Archive{Snapshot: s.Snapshot, Manifest: Manifest{
		Version: formatVersion, Saved: time.Now().UTC().Truncate(time.Second), Name: cfg.Name, NodeID: s.NodeID, Raft: s.Raft,
		Config: cfg.File, DataDir: cfg.DataDir, Units: units, Listen: withoutEmpty([]string{cfg.Raft, cfg.Gossip}),
		Entries: slices.SortedFunc(maps.Values(c.entries), func(a, b Entry) int { return strings.Compare(a.Path, b.Path) }),
	}}, nil
}

// outboxOfOutput returns the outbox that would contain the archive, or "".
func (s Source) outboxOfOutput() string {
	dir, err := filepath.EvalSymlinks(filepath.Dir(s.Output))
	if err != nil || s.Output == "" {
		return "" // the write reports a missing directory
	}
	for _, u := range s.Config.Uploaders {
		if outbox, err := filepath.EvalSymlinks(u.Spool); err == nil && (dir == outbox || isBelow(dir, outbox)) {
			return u.Spool
		}
	}
	return ""
}

// spoolsOf returns the outboxes, archives and inboxes.
func spoolsOf(cfg config.Config) (dirs []string) {
	for _, u := range cfg.Uploaders {
		dirs = append(dirs, u.Spool, u.Archive)
	}
	for _, c := range cfg.Collectors {
		dirs = append(dirs, c.Spool)
	}
	return withoutEmpty(dirs)
}

// filesOf returns the configuration file and the files that it names.
func filesOf(cfg config.Config) []string {
	files := []string{cfg.File, cfg.Security.KeyFile, cfg.Security.HTTPS.CertFile, cfg.Security.HTTPS.KeyFile}
	for _, hook := range cfg.Notify {
		files = append(files, hook.URLFile)
	}
	return withoutEmpty(files)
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
func (c collector) add(path string, kind Kind) error {
	old, isKnown := c.entries[path]
	if path == filepath.Dir(path) || isKnown && kind == KindParent {
		return nil
	}
	e, err := readEntry(path, kind)
	if kind == KindParent && errors.Is(err, fs.ErrPermission) { // the caller cannot restore it either
		return nil
	} else if err != nil {
		return err
	}
	e.Mount = old.Mount
	c.entries[path] = e
	return c.add(filepath.Dir(path), KindParent)
}

func readEntry(path string, kind Kind) (Entry, error) {
	e := Entry{Path: path, Kind: kind}
	f, err := safepath.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return e, err
	}
	defer func() { _ = f.Close() }() // only read
	info, err := f.Stat()
	switch {
	case err != nil:
		return e, err
	case kind != KindFile && !info.IsDir():
		return e, fmt.Errorf("%s is not a directory; move it away", path)
	case kind == KindFile && !info.Mode().IsRegular():
		return e, fmt.Errorf("%s is not a regular file; move it away", path)
	case kind == KindFile:
		if e.content, err = readLimited(f); err != nil {
			return e, fmt.Errorf("read %s: %w", path, err)
		}
	}
	e.Permissions, err = readPermissions(f, info)
	return e, err
}

// addSpool adds a directory without its content, and marks the mount point that holds it.
func (c collector) addSpool(dir string) error {
	if err := c.add(dir, KindDirectory); err != nil {
		return err
	}
	c.skip[dir] = true
	for e := c.entries[dir]; e.Path != ""; e = c.entries[filepath.Dir(e.Path)] {
		if e.Mount = isMount(e.Path); e.Mount {
			c.entries[e.Path] = e
			break
		}
	}
	return nil
}

// addTree adds a file, or a directory with its content. It omits sockets, devices and temporary files.
func (c collector) addTree(path string) error {
	if c.skip[path] || strings.HasSuffix(path, ".tmp") {
		return nil
	}
	info, err := safepath.Stat(path)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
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

// addSidecarDirs adds the directories that the arguments of the units of each and fetch name.
func (c collector) addSidecarDirs(configDir string) error {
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
