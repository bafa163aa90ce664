package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// ErrExists is returned by Check and Apply if a file has other content and the policy is Refuse.
var ErrExists = errors.New("already exists")

// Result describes what Apply did.
type Result struct {
	Config  config.Config // as the node will load it
	Written []string      // files that are new or have changed
	Created []string      // new outboxes, inboxes and archives
	Backups []string      // copies of replaced files
	Grants  []Grant       // changes of permissions
}

// file is a file that a plan must write.
type file struct {
	path, text string
	isSecret   bool
	keepBackup bool
}

// Check returns the error that Apply would return because of existing files. It changes nothing.
func (p Plan) Check() error {
	_, err := p.files()
	return err
}

// IsConfigured reports whether an earlier run has already written the plan's configuration.
func (p Plan) IsConfigured() bool {
	old, err := readRegular(p.ConfigFile)
	return err == nil && strings.HasPrefix(old, p.configuration())
}

// WithExistingKey returns the plan with the network key of an earlier run that wrote the same
// configuration. If there was no such run, or the key is missing or unreadable, the plan is unchanged.
func (p Plan) WithExistingKey() Plan {
	if !p.IsMember() || !p.IsConfigured() {
		return p
	}
	path, _ := p.secret()
	if old, err := readRegular(path); err == nil && !hasOnlyComments(old) { // Check reports the error
		p.Keys = old
	}
	return p
}

// Apply creates the directories and files, loads the resulting configuration, and gives the node's
// user access to the named directories. It leaves files that already have the right content as they
// are. After an error it has undone all changes.
// A Plan with a value that the loader rejects results in [config.Problems].
func (p Plan) Apply() (_ Result, err error) {
	files, err := p.files()
	if err != nil {
		return Result{}, err
	}
	in := installer{owner: p.Owner}
	defer func() {
		if err != nil {
			err = errors.Join(err, in.rollBack())
		}
	}()
	if p.Existing != Renew {
		if err := in.makeDirs(p); err != nil {
			return Result{}, err
		}
	}
	for _, f := range files {
		if err := in.write(f); err != nil {
			return Result{}, err
		}
	}
	if in.result.Config, err = load(p.ConfigFile); err != nil {
		return Result{}, err
	}
	if p.Existing != Renew {
		if err := in.writeDropIns(p.withDirsOf(in.result.Config)); err != nil {
			return Result{}, err
		}
		if err := in.shareDirs(p); err != nil {
			return Result{}, err
		}
	}
	for _, path := range in.obsolete {
		_ = safepath.Remove(path) // a leftover is as private as the original was
	}
	return in.result, nil
}

// load reads a configuration without the caller's environment, which the service will not have.
func load(path string) (config.Config, error) {
	return config.Load(path, func(string) string { return "" }, config.Overrides{})
}

// files returns the files that must be written, the secret first.
func (p Plan) files() (files []file, err error) {
	if p.Existing == Renew {
		return p.renewal()
	}
	secretPath, secret := p.secret()
	var conflicts []string
	for _, f := range []file{{path: secretPath, text: secret, isSecret: true}, {path: p.ConfigFile, text: p.configuration()}} {
		old, err := readRegular(f.path)
		switch {
		case err != nil:
			return nil, err
		case strings.HasPrefix(old, f.text): // an earlier run wrote it, and the operator may have added to it
			continue
		case old != "" && hasOnlyComments(old):
			if !f.isSecret {
				f.text += "\n" + old
			}
		case old != "":
			conflicts, f.keepBackup = append(conflicts, f.path), true
		}
		files = append(files, f)
	}
	if len(conflicts) > 0 && p.Existing == Refuse {
		return nil, fmt.Errorf("%s %w with other content", conflicts[len(conflicts)-1], ErrExists)
	}
	return files, nil
}

// Route returns the servers and the proxy that the node will use. With Renew, these are in the existing
// configuration, or the site has learned them.
func (p Plan) Route() (servers []string, proxy string, err error) {
	if p.Existing != Renew {
		return p.Servers, p.Proxy, nil
	}
	cfg, err := load(p.ConfigFile)
	return p.knownServers(cfg), string(cfg.Network.Proxy), err
}

// renewal returns the token file that the existing configuration names.
func (p Plan) renewal() ([]file, error) {
	cfg, err := load(p.ConfigFile)
	switch {
	case err != nil:
		return nil, err
	case p.IsMember() || cfg.Security.TokenFile == "":
		return nil, fmt.Errorf("only a site's token can be renewed, which needs a site's invitation and network.token_file in %s", p.ConfigFile)
	case cfg.Name != p.Name:
		return nil, fmt.Errorf("the invitation is for %s, but %s configures the node %s; to rename the site, change the setting name first", p.Name, p.ConfigFile, cfg.Name)
	}
	_, token := p.secret()
	old, err := readRegular(cfg.Security.TokenFile)
	if err != nil || old == token {
		return nil, err
	}
	return []file{{path: cfg.Security.TokenFile, text: token, isSecret: true}}, nil
}

// readRegular returns the content of a regular file, or "" if the path does not exist.
func readRegular(path string) (string, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	case !info.Mode().IsRegular():
		return "", fmt.Errorf("%s exists and is not a regular file; move it away", path)
	}
	raw, err := safepath.ReadFile(path)
	return string(raw), err
}

func hasOnlyComments(text string) bool {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			return false
		}
	}
	return true
}

// installer changes the file system and records how to undo each change.
type installer struct {
	owner    *Owner
	result   Result
	undo     []func() error // in the order of the changes
	obsolete []string       // replaced files that are removed after a success
}

func (in *installer) rollBack() error {
	var errs []error
	for _, undo := range slices.Backward(in.undo) {
		errs = append(errs, undo())
	}
	return errors.Join(errs...)
}

// makeDirs creates the missing directories. The node's user owns the directories that the node writes to.
func (in *installer) makeDirs(p Plan) error {
	if _, err := in.makeDir(filepath.Dir(p.ConfigFile), 0o755, nil); err != nil {
		return err
	}
	if p.DataDir != "" {
		if _, err := in.makeDir(p.DataDir, 0o750, in.owner); err != nil {
			return err
		}
	}
	if err := in.makeManagedParents(p); err != nil {
		return err
	}
	for _, s := range slices.Concat(p.Outboxes(), p.Inboxes()) {
		mode, create := fs.FileMode(0o755), in.makeSpool
		if slices.Contains(p.SendDirs, s) || slices.Contains(p.CollectDirs, s) {
			mode, create = 0o750, in.makeNamedDir
		}
		if err := create(s.Path, mode); err != nil {
			return err
		}
	}
	if p.Archive == "" {
		return nil
	}
	return in.makeNamedDir(p.Archive, 0o700) // an outbox's mode may be all that protects its files
}

func (in *installer) makeSpool(path string, mode fs.FileMode) error {
	created, err := in.makeDir(path, mode, in.owner)
	if created {
		in.result.Created = append(in.result.Created, path)
	}
	return err
}

// makeDir creates a directory unless it exists. Missing parents belong to the caller. The modes do
// not depend on the umask, because the node's user must be able to reach the directory.
func (in *installer) makeDir(path string, mode fs.FileMode, owner *Owner) (created bool, err error) {
	if _, err := safepath.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
		return false, err
	}
	if _, err := in.makeDir(filepath.Dir(path), 0o755, nil); err != nil {
		return false, err
	}
	uid, gid := owner.ids()
	if err := safepath.CreateDir(path, mode, uid, gid); err != nil {
		return false, err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(path) })
	return true, nil
}

// write replaces a file. The configuration is not public, because it may hold a proxy's password or
// a webhook's URL.
func (in *installer) write(f file) error {
	if err := in.setAside(f); err != nil {
		return err
	}
	mode := fs.FileMode(0o600)
	uid, gid := in.owner.ids()
	if !f.isSecret {
		mode, uid = 0o640, -1
	}
	if err := safepath.ReplaceFile(f.path, []byte(strings.TrimSuffix(f.text, "\n")+"\n"), mode, uid, gid); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(f.path) })
	in.result.Written = append(in.result.Written, f.path)
	return nil
}

// changeOwner gives a directory to a user if it belongs to the user "from".
func changeOwner(path string, from, to int) error {
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // a directory has no buffered content
	if info, err := dir.Stat(); err != nil || ownerOf(info).UID != from {
		return cmp.Or[error](err, &fs.PathError{Op: "chown", Path: path, Err: safepath.ErrReplaced})
	}
	return dir.Chown(to, -1)
}

// setAside renames an existing file to the first free name of FILE.bak, FILE.bak2 and so on.
func (in *installer) setAside(f file) error {
	backup := f.path + ".bak"
	for n := 2; exists(backup); n++ {
		backup = fmt.Sprintf("%s.bak%d", f.path, n)
	}
	err := datadir.Rename(f.path, backup)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case f.keepBackup:
		in.result.Backups = append(in.result.Backups, backup)
	default:
		in.obsolete = append(in.obsolete, backup)
	}
	in.undo = append(in.undo, func() error { return datadir.Rename(backup, f.path) })
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
