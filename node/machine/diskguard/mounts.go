package diskguard

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// mountTime is how long after the start an unmounted file system has the status waiting, because
// the machine may still be booting. After that the status is stuck.
const mountTime = 2 * time.Minute

var (
	errNotMounted = errors.New("is not mounted")
	errOtherMount = errors.New("is on another disk or volume than before")
)

// Mounts remembers the file system of each directory that the node has opened. The node then
// waits for a file system that is not mounted, instead of using its empty mount point.
// Safe for concurrent use.
type Mounts struct {
	host  *mount.View // nil outside a sandbox
	saved *datadir.Index[datadir.Directory]

	inherited *datadir.Index[bool] // see IsInherited
	nodeName  string               // see MarkWith

	mu      sync.Mutex
	opened  map[string]datadir.Directory // by path, since the start
	origins map[string]mount.Origin      // of the opened directories
}

// OpenMounts loads the records from the data directory.
func OpenMounts(dataDir string) (*Mounts, error) {
	file := filepath.Join(dataDir, datadir.DirectoriesFile)
	saved, err := datadir.OpenIndex[datadir.Directory](file, "directories")
	if err != nil {
		return nil, fmt.Errorf("%w; mount all outboxes, inboxes and archives, then remove the file", err)
	}
	inherited, err := datadir.OpenInherited(dataDir)
	if err != nil {
		return nil, err
	}
	return &Mounts{
		host:      mount.Inherited(),
		saved:     saved,
		inherited: inherited,
		opened:    map[string]datadir.Directory{},
		origins:   map[string]mount.Origin{},
	}, nil
}

// Record remembers that the directory at path is open. id is the id of the outbox or of the inbox's
// ledger, and is empty for an archive. A confirmation of the directory is used up.
func (m *Mounts) Record(path, id string) {
	point, err := mount.PointOf(path)
	if err != nil {
		return // the directory has vanished, and the previous record stays
	}
	origin, _ := mount.OriginOf(path) // without it, only the mount point is checked
	d := datadir.Directory{Mount: point, HostMount: m.host.MountPoint(path), ID: id, Origin: stored(origin)}
	TakeConfirmation(path)
	if id != "" {
		m.writeNameFlag(path)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.opened[path] = d
	m.origins[path] = origin
}

// Host returns the comparison of the service's sandbox with its host.
func (m *Mounts) Host() *mount.View { return m.host }

// IsEmpty reports whether the node has never opened a directory.
func (m *Mounts) IsEmpty() bool {
	saved := m.Saved()
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(saved)+len(m.opened) == 0
}

// Save writes the records of the given paths if they have changed, and forgets all others.
func (m *Mounts) Save(paths []string) error {
	m.mu.Lock()
	opened := maps.Clone(m.opened)
	m.mu.Unlock()
	next := map[string]datadir.Directory{}
	for _, known := range []map[string]datadir.Directory{m.saved.All(), opened} {
		for _, path := range paths {
			if d, ok := known[path]; ok {
				next[path] = d
			}
		}
	}
	return m.saved.Replace(next)
}

// Saved returns the saved records by path. Before the first Save, they describe the directories of the
// previous run. The caller must not modify the map.
func (m *Mounts) Saved() map[string]datadir.Directory { return m.saved.All() }

// last returns the newest record of a directory, which may not be saved yet.
func (m *Mounts) last(path string) datadir.Directory {
	m.mu.Lock()
	d, ok := m.opened[path]
	m.mu.Unlock()
	if ok {
		return d
	}
	return m.saved.Get(path)
}

// LastID returns the id of the outbox or ledger that was last open at path, or "" if there is no record.
func (m *Mounts) LastID(path string) string { return m.last(path).ID }

// LastOrigin returns where the directory at path was stored when it was last open. It is zero if that is unknown.
func (m *Mounts) LastOrigin(path string) datadir.Origin { return m.last(path).Origin }

// CheckSpool returns an error if a known outbox or inbox has lost its .relay directory and is no longer on the same
// mount, until an operator calls [Confirm]. A directory that was moved to another file system is recognized by its id,
// which idAt reads.
func (m *Mounts) CheckSpool(path string, idAt func(string) (spool.SpoolID, error)) error {
	return m.CheckReplacement(path, idAt, false)
}

// CheckReplacement is CheckSpool for a directory that may be open. A mount over an open directory needs no confirmation,
// because the node still reaches the previous directory. The exception is a mount that hides unread files.
func (m *Mounts) CheckReplacement(path string, idAt func(string) (spool.SpoolID, error), hasUnread bool) error {
	if err := m.checkPath(path, idAt); err != nil {
		return err
	}
	id, err := idAt(path)
	if isSame := err == nil && id.String() == m.last(path).ID; isSame || isConfirmed(path) {
		return nil
	}
	if err := m.check(path); err != nil || !m.hasChangedMount(path) {
		return err
	}
	m.mu.Lock()
	open := m.origins[path]
	m.mu.Unlock()
	switch {
	case !open.IsCovered():
		return &spool.RemedyError{
			Err:    message.Errorf("%s %w, and lacks its previous .relay directory", message.Path(path), errOtherMount),
			Remedy: message.Format("mount the previous one, and the node continues automatically; to use the present directory instead, run %s", ConfirmCommand(path)),
		}
	case hasUnread:
		return &spool.RemedyError{
			Err:    message.Errorf("a new mount hides unread files in %s", message.Path(path)),
			Remedy: message.Format("unmount it and move the files away; to leave them hidden, run %s", ConfirmCommand(path)),
		}
	}
	return nil
}

// hasChangedMount reports whether path leads to another file system than recorded, or to another part of it. A symbolic
// link with a new target is a deliberate replacement.
func (m *Mounts) hasChangedMount(path string) bool {
	was := m.last(path).Origin
	now, err := mount.OriginOf(path)
	return err == nil && now.Path == was.Path && stored(now) != was
}

func stored(o mount.Origin) datadir.Origin {
	return datadir.Origin{Path: o.Path, FileSystem: o.FileSystem, Dir: o.Dir}
}

// CheckArchive is like CheckSpool for an archive, which has no id. An archive that contains files
// is accepted, because a bare mount point would be empty.
func (m *Mounts) CheckArchive(path string) error {
	if err := m.checkPath(path, nil); err != nil {
		return err
	}
	if dir, err := safepath.OpenDir(path); err == nil {
		names, _ := dir.Readdirnames(1) // an unreadable archive counts as empty
		if _ = dir.Close(); len(names) > 0 {
			return nil
		}
	}
	return m.check(path)
}

// checkPath returns an error if a rejected link, the sandbox or a forgotten volume leads path elsewhere. The other checks
// would blame a mount.
func (m *Mounts) checkPath(path string, idAt func(string) (spool.SpoolID, error)) error {
	if _, err := safepath.Stat(path); safepath.IsRejectedLink(err) {
		return err
	}
	return cmp.Or(m.host.Check(path), m.host.CheckVisible(path), checkVolume(path, idAt))
}

func (m *Mounts) check(path string) error {
	// In a sandbox, a bare mount point may be a mount itself. Only the host's table tells the difference.
	if was := m.last(path).HostMount; was != "" && slices.Contains(parentsOf(was), m.host.MountPoint(path)) {
		return notMounted(path, was)
	}
	was := m.last(path).Mount
	if was == "" {
		return nil
	}
	point, err := mount.PointOf(was)
	isUnknown := err != nil && !errors.Is(err, fs.ErrNotExist)
	if point == was || isUnknown {
		return nil
	}
	// The recorded mount point is no longer one. That is a problem only if path has fallen back to
	// a file system above it. Any other file system, mounted further down or reached through a
	// symbolic link, is a deliberate replacement.
	if now, err := mount.PointOf(path); err == nil && !slices.Contains(parentsOf(was), now) {
		return nil
	}
	return notMounted(path, was)
}

func notMounted(path, mountPoint string) error {
	return &spool.RemedyError{
		Err: message.Errorf("the file system of %s %w at %s", message.Path(path), errNotMounted, mountPoint),
		Remedy: message.Format("mount it, and the node continues automatically; if that file system was removed permanently, "+
			"create the directory for the node's user and run %s", ConfirmCommand(path)),
	}
}

// parentsOf returns the directories above path.
func parentsOf(path string) (parents []string) {
	for ; filepath.Dir(path) != path; path = filepath.Dir(path) {
		parents = append(parents, filepath.Dir(path))
	}
	return parents
}

// IsInherited reports whether the id of an outbox or ledger belongs to a node that this node has replaced on its machine.
func (m *Mounts) IsInherited(id string) bool { return m.inherited.Get(id) }

// RenewInherited calls renew for an outbox or inbox whose id is inherited. Call it after [Mounts.CheckSpool], and before
// the directory is opened.
func (m *Mounts) RenewInherited(path string, idAt, renew func(path string) (spool.SpoolID, error)) error {
	id, err := idAt(path)
	if err != nil || !m.IsInherited(id.String()) {
		return nil // opening the directory creates the id, or reports the error
	}
	id, err = renew(path)
	if err != nil {
		return fmt.Errorf("give %s an identity of its own: %w", path, err)
	}
	m.Record(path, id.String()) // on a copied disk, CheckSpool recognizes the directory only by its id
	return nil
}

// MarkWith makes [Mounts.Record] write the [datadir.NameFile]. Call it before any directory is opened.
func (m *Mounts) MarkWith(nodeName string) { m.nodeName = nodeName }

// writeNameFlag ignores errors, because a full disk must not keep a directory closed. The next start retries.
func (m *Mounts) writeNameFlag(path string) {
	if m.nodeName != "" && datadir.ReadNameFile(path) != m.nodeName {
		_ = safepath.ReplaceFile(filepath.Join(path, datadir.NameFile), []byte(m.nodeName+"\n"), 0o644, -1, -1)
	}
}
