package backup

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/consensus"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// Options says how an archive is restored.
type Options struct {
	// Rejoin omits the table and chooses a new node id, so that the node can join the network's other members.
	Rejoin bool
	// Force replaces files with other content, and accepts a missing mount.
	Force  bool
	DryRun bool // only check the machine
}

// Result lists the paths that a restore has changed, or would change. It omits the content of the data directory.
type Result struct {
	Written []string `json:"written"`
	Created []string `json:"created"` // directories
	Backups []string `json:"backups"` // the new names of replaced files
}

// ErrObstacles is returned by Restore, with a list of causes, if the machine is not ready.
var ErrObstacles = errors.New("nothing was changed")

func (a Archive) identityFile() string { return filepath.Join(a.DataDir, datadir.IdentityFile) }

// NodePermissions returns the permissions of a file that the node has written, and thereby its user.
func (a Archive) NodePermissions() Permissions { return a.entry(a.identityFile()).Permissions }

// Restore writes the archive to its original paths. A nil error means that the result is durable. After any
// error it is safe to repeat the call.
func (a Archive) Restore(o Options) (Result, error) {
	r := restorer{Archive: a, options: o, result: Result{Written: []string{}, Created: []string{}, Backups: []string{}}, replaced: map[string]string{}}
	r.check()
	if len(r.obstacles) > 0 {
		return Result{}, fmt.Errorf("%w:\n  %s", ErrObstacles, strings.Join(r.obstacles, "\n  "))
	}
	state, err := a.nodeState(o)
	if err != nil {
		return Result{}, fmt.Errorf("prepare the node's state: %w", err)
	}
	entries := append(slices.DeleteFunc(r.entries, func(e Entry) bool { return e.Path == a.identityFile() }), state...)
	if o.DryRun {
		return r.result, nil
	}
	if err := safepath.RemoveAll(filepath.Join(a.DataDir, datadir.RaftDir)); err != nil { // from an interrupted restore
		return Result{}, err
	}
	for _, e := range entries {
		if err := r.write(e); err != nil {
			return Result{}, err
		}
	}
	return r.result, nil
}

// restorer is one run of Restore.
type restorer struct {
	Archive
	options   Options
	obstacles []string
	entries   []Entry           // to write
	replaced  map[string]string // the name under which a replaced file is kept, by path
	result    Result
}

func (r *restorer) reject(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.obstacles, text) {
		r.obstacles = append(r.obstacles, text)
	}
}

// check finds all obstacles and the entries to write. It changes nothing.
func (r *restorer) check() {
	if exists(r.identityFile()) || exists(filepath.Join(r.DataDir, datadir.LockFile)) {
		r.reject("%s already holds a node; stop that node and move the directory away", r.DataDir)
		return
	}
	for _, e := range r.Entries {
		if e.Mount && !r.options.Force && !isMount(e.Path) {
			r.reject("%s was a separate file system; mount it, or add --force", e.Path)
		}
		if !r.checkEntry(e) {
			continue
		}
		r.entries = append(r.entries, e)
		for _, account := range e.accounts() {
			if _, err := account.localID(); err != nil {
				r.reject("%v", err)
			}
		}
		if uid, _, err := e.LocalOwner(); err == nil && e.User.Name != "" && os.Geteuid() > 0 && uid != os.Geteuid() {
			r.reject("only root can restore the files of the user %s; run the command with sudo", e.User.Name)
		}
	}
}

// checkEntry reports whether an entry must be written. An existing parent keeps its permissions, unless it has
// the same owner and lacks the ACL that let other users pass through it.
func (r *restorer) checkEntry(e Entry) bool {
	present, err := readEntry(e.Path, e.Kind)
	isMissing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err != nil && !isMissing:
		r.reject("%v", err)
	case e.Kind == KindParent && !isMissing:
		return len(e.ACL)+len(e.DefaultACL) > 0 && len(present.ACL)+len(present.DefaultACL) == 0 && present.User.Name == e.User.Name
	case isMissing && isBelow(e.Path, r.DataDir):
	case e.Kind != KindFile && isMissing:
		r.result.Created = append(r.result.Created, e.Path)
	case e.Kind != KindFile || !isMissing && bytes.Equal(present.content, e.content):
	case hasOnlyComments(present.content): // missing, or the package's sample
		r.result.Written = append(r.result.Written, e.Path)
	case !r.options.Force:
		r.reject("%s exists with other content; add --force to replace it and keep a copy", e.Path)
	default:
		r.replaced[e.Path] = r.backupName(e.Path)
		r.result.Written, r.result.Backups = append(r.result.Written, e.Path), append(r.result.Backups, r.replaced[e.Path])
	}
	return true
}

// backupName returns the first of PATH.bak, PATH.bak2 and so on that neither the machine nor the archive has.
func (r *restorer) backupName(path string) string {
	name := path + ".bak"
	for n := 2; exists(name) || r.entry(name).Path != ""; n++ {
		name = fmt.Sprintf("%s.bak%d", path, n)
	}
	return name
}

func (r *restorer) write(e Entry) (err error) {
	if name := r.replaced[e.Path]; name != "" {
		if err := safepath.Rename(e.Path, name); err != nil {
			return err
		}
	}
	if e.Kind == KindFile {
		err = writeFile(e)
	} else {
		err = writeDirectory(e)
	}
	if err != nil {
		return err
	}
	parent, err := safepath.OpenDir(filepath.Dir(e.Path))
	if err != nil {
		return err
	}
	return closeSynced(parent)
}

// writeFile gives a file its name only after it has its content and permissions.
func writeFile(e Entry) error {
	partial := filepath.Join(filepath.Dir(e.Path), "."+rand.Text()+".tmp")
	f, err := safepath.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(e.content)
	if err = errors.Join(err, e.apply(f), f.Sync(), f.Close()); err == nil {
		err = safepath.Rename(partial, e.Path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", e.Path, errors.Join(err, safepath.Remove(partial)))
	}
	return nil
}

func writeDirectory(e Entry) error {
	err := safepath.Mkdir(e.Path, 0o700)
	isNew := err == nil
	if !isNew && !errors.Is(err, fs.ErrExist) {
		return err
	}
	dir, err := safepath.OpenDir(e.Path)
	if err != nil {
		return err
	}
	if err = errors.Join(e.apply(dir), closeSynced(dir)); err != nil && isNew { // the next run would keep a parent's mode
		return errors.Join(err, safepath.Remove(e.Path))
	}
	return err
}

func closeSynced(dir *os.File) error {
	if runtime.GOOS == "windows" { // it cannot sync a directory
		return dir.Close()
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// nodeState returns the entries that tie the node to its network. The identity is last, because it marks a finished
// restore. A node that rejoins gets the network's id, so that it cannot form a second network.
func (a Archive) nodeState(o Options) ([]Entry, error) {
	identity := a.entry(a.identityFile())
	if !o.Rejoin {
		state, err := a.raftState()
		return append(state, identity), err
	}
	table, err := node.InspectSnapshot(bytes.NewReader(a.Snapshot))
	if err != nil {
		return nil, err
	}
	identity.content, err = json.Marshal(datadir.Identity{NodeID: datadir.NewID(), Name: a.Name, NetworkID: table.NetworkID})
	return []Entry{identity}, err
}

// raftState returns the raft directory of a member that continues the network alone. Raft writes it to a private
// directory, because the library would follow links that the node's user can put into the data directory.
func (a Archive) raftState() (entries []Entry, err error) {
	dir, err := os.MkdirTemp("", program)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := consensus.Seed(dir, a.NodeID, a.Raft, a.Snapshot); err != nil {
		return nil, err
	}
	owner, state := a.NodePermissions(), os.DirFS(dir)
	err = fs.WalkDir(state, ".", func(name string, d fs.DirEntry, err error) error {
		e := Entry{Path: filepath.Join(a.DataDir, datadir.RaftDir, name), Kind: KindDirectory, Permissions: Permissions{Mode: 0o700, User: owner.User, Group: owner.Group}}
		if err == nil && !d.IsDir() {
			e.Kind, e.Mode = KindFile, 0o600
			e.content, err = fs.ReadFile(state, name)
		}
		entries = append(entries, e)
		return err
	})
	return entries, err
}

func exists(path string) bool {
	_, err := safepath.Stat(path)
	return err == nil
}

func hasOnlyComments(text []byte) bool {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return false
		}
	}
	return true
}
