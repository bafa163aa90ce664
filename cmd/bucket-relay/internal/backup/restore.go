package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/sending/restored"
	"github.com/bucket-relay/bucket-relay/node/status/backupcheck"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Options says how an archive is restored.
type Options struct {
	// Rejoin omits the table and chooses a new node id, so that the node can join the network's other members.
	Rejoin bool
	// Force replaces files with other content, skips them if they are read-only, and accepts a missing mount.
	Force  bool
	DryRun bool // do all checks, and leave the machine as it is
}

// Result lists the paths that a restore has changed, or would change. It omits the content of the data directory.
type Result struct {
	Written []string `json:"written"`
	Created []string `json:"created"` // directories
	Backups []string `json:"backups"` // the new names of replaced files
	// Kept has the paths that have the saved content and cannot be changed, such as a container's secrets.
	Kept []string `json:"kept,omitempty"`
	// Skipped has the read-only paths that lack the saved content. It needs Force.
	Skipped []string `json:"skipped,omitempty"`
}

// ErrCannotRestore is returned by Restore, with a list of causes, if the machine is not ready.
var ErrCannotRestore = errors.New("nothing was changed")

func (a Archive) identityFile() string { return filepath.Join(a.DataDir, datadir.IdentityFile) }

// NodePermissions returns the permissions of a file that the node has written, and thereby its user.
func (a Archive) NodePermissions() Permissions { return a.entry(a.identityFile()).Permissions }

// Restore writes the archive to its original paths. A nil error means that the result is durable. After any
// error it is safe to repeat the call.
func (a Archive) Restore(o Options) (Result, error) {
	return a.restore(o, safepath.Sync)
}

func (a Archive) restore(o Options, sync func(*os.File) error) (Result, error) {
	p, err := a.plan(o)
	if err != nil || o.DryRun {
		return p.result, err
	}
	for _, path := range p.discarded {
		if err := safepath.Remove(path); err != nil {
			return Result{}, err
		}
	}
	if err := safepath.RemoveAll(filepath.Join(a.DataDir, datadir.RaftDir)); err != nil { // from an interrupted restore
		return Result{}, err
	}
	for _, e := range p.entries {
		if name := p.replaced[e.Path]; name != "" {
			if err := safepath.Rename(e.Path, name); err != nil {
				return Result{}, err
			}
		}
		if err := (writer{entry: e, sync: sync}).write(); err != nil {
			return Result{}, fmt.Errorf("write %s: %w", e.Path, err)
		}
	}
	return p.result, nil
}

// Draft returns the configuration as it is after a restore with the given result, which may come from a dry run.
func (a Archive) Draft(r Result) (config.Draft, error) {
	d := config.Draft{NewFiles: map[string]config.NewFile{}, Tolerates: func(string) bool { return false }}
	for _, e := range a.Entries {
		switch {
		case slices.Contains(r.Kept, e.Path) || slices.Contains(r.Skipped, e.Path):
		case e.Kind == KindFile:
			d.NewFiles[e.Path] = config.NewFile{Content: e.content, Mode: e.Mode, IsRoots: e.User.ID == 0}
		default:
			d.NewDirs = append(d.NewDirs, e.Path)
		}
	}
	text, err := d.ReadFile(a.Config)
	d.Text = string(text)
	return d, err
}

// nodeState returns the entries that tie the node to its network. The identity is last, because it marks a finished
// restore. A node that rejoins gets the network's id, so that it cannot form a second network. Any other node starts a
// new generation.
func (a Archive) nodeState(o Options) ([]Entry, error) {
	identity := a.entry(a.identityFile())
	table, err := offline.InspectSnapshot(bytes.NewReader(a.Snapshot))
	if err != nil {
		return nil, err
	}
	id := datadir.Identity{NodeID: datadir.NewID(), Name: a.Name, NetworkID: table.NetworkID}
	var state []Entry
	if !o.Rejoin {
		if err := json.Unmarshal(identity.content, &id); err != nil {
			return nil, fmt.Errorf("%s: %w", identity.Path, err)
		}
		id.NetworkGeneration = consensus.NewGeneration(max(table.Index, id.NetworkGeneration))
		if state, err = a.raftState(id.NetworkGeneration); err != nil {
			return nil, err
		}
		hold, err := a.holdRecord(id.NetworkGeneration)
		if err != nil {
			return nil, err
		}
		state = append(state, hold)
	}
	identity.content, err = json.Marshal(id)
	return append(state, identity), err
}

// raftState returns the raft directory of a member that continues the network alone. Raft writes it to a private
// directory, because the library would follow links that the node's user can put into the data directory.
func (a Archive) raftState(generation uint64) (entries []Entry, err error) {
	dir, err := makePrivateDir(a.DataDir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := consensus.Seed(dir, a.NodeID, a.Raft, a.Snapshot, generation); err != nil {
		return nil, err
	}
	owner := a.NodePermissions()
	state := os.DirFS(dir)
	err = fs.WalkDir(state, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		e := Entry{
			Path:        filepath.Join(a.DataDir, datadir.RaftDir, name),
			Kind:        KindDirectory,
			Permissions: Permissions{Mode: 0o700, User: owner.User, Group: owner.Group},
		}
		if !d.IsDir() {
			e.Kind = KindFile
			e.Mode = 0o600
			e.content, err = fs.ReadFile(state, name)
		}
		entries = append(entries, e)
		return err
	})
	return entries, err
}

// makePrivateDir creates a temporary directory. A container may have no directory for temporary files, so the data
// directory and its ancestors are the alternatives. Root uses only those in which no other user can replace it.
func makePrivateDir(dataDir string) (string, error) {
	dir, tempErr := os.MkdirTemp("", program)
	if tempErr == nil {
		return dir, nil
	}
	for parent := range ancestors(dataDir) {
		if os.Geteuid() == 0 && !isOnlyRoots(parent) {
			continue
		}
		if dir, err := os.MkdirTemp(parent, ".*"+safepath.PartialSuffix); err == nil {
			return dir, nil
		}
	}
	return "", fmt.Errorf("%w; set TMPDIR to a writable directory, or run the command as the owner of %s", tempErr, dataDir)
}

// isOnlyRoots reports whether no other user can change a directory or its ancestors.
func isOnlyRoots(dir string) bool {
	resolved, err := safepath.EvalSymlinks(dir)
	if err != nil {
		return false
	}
	for _, path := range slices.Concat(slices.Collect(ancestors(dir)), slices.Collect(ancestors(resolved))) {
		e, err := readEntry(path, KindParent)
		isShared := e.Mode&0o022 != 0 && e.Mode&fs.ModeSticky == 0
		if err != nil || e.User.ID != 0 || isShared {
			return false
		}
	}
	return true
}

// ancestors yields an absolute path, and then each of its ancestors.
func ancestors(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for dir := path; yield(dir) && dir != filepath.Dir(dir); {
			dir = filepath.Dir(dir)
		}
	}
}

func exists(path string) bool {
	_, err := safepath.Stat(path)
	return err == nil
}

// records returns the files of the data directory that describe the restore to the node: its state is in a backup, and
// no site has returned yet.
func (a Archive) records() ([]Entry, error) {
	described, err := backupcheck.Describe(a.Snapshot, nil, a.Saved)
	if err != nil {
		return nil, err
	}
	latest := Entry{Path: filepath.Join(a.DataDir, datadir.BackupFile), Kind: KindFile, Permissions: a.NodePermissions()}
	latest.content, err = backupcheck.Encode(described)
	if err != nil {
		return nil, err
	}
	sites := a.entry(filepath.Join(a.DataDir, datadir.SitesFile))
	if sites.Path == "" {
		return []Entry{latest}, nil
	}
	sites.content, err = fleet.MarkRestored(sites.content, time.Now())
	return []Entry{latest, sites}, err
}

// holdRecord returns the file that makes the node wait for the sites that the backup lacks.
func (a Archive) holdRecord(generation uint64) (Entry, error) {
	content, err := restored.NewRecord(generation, a.Saved)
	return Entry{Path: filepath.Join(a.DataDir, datadir.RestoreFile), Kind: KindFile, Permissions: a.NodePermissions(), content: content}, err
}
