package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// ErrExists is returned by Check and Apply if a file has other content and the policy is Refuse.
var ErrExists = errors.New("already exists")

// Result describes what Apply did.
type Result struct {
	Config  config.Config // as the node will load it
	Written []string      // files that are new or have changed
	Created []string      // new directories
	Backups []string      // copies of replaced files
	Grants  []Grant       // changes of permissions

	Succession Succession
}

// Check returns the error that Apply would return because of existing files. It changes nothing.
func (p Plan) Check() error {
	_, err := p.files()
	return err
}

// IsConfigured reports whether an earlier run has already written the plan's configuration.
func (p Plan) IsConfigured() bool {
	old, err := readRegular(p.ConfigFile)
	return err == nil && p.hasWritten(old)
}

// InUse returns the outboxes and inboxes that the node will open. An earlier run or add may have given a cluster another
// directory than the default, which a repeated run leaves as it is.
func (p Plan) InUse() (outboxes, inboxes []Spool) {
	outboxes = p.Outboxes()
	inboxes = p.Inboxes()
	if p.Management != Managed || !p.IsConfigured() { // otherwise the plan's configuration lists all of them
		return outboxes, inboxes
	}
	cfg, err := load(p.ConfigFile)
	if err != nil { // Apply reports it
		return outboxes, inboxes
	}
	isOpen := func(s Spool) bool {
		return slices.ContainsFunc(spoolPaths(cfg), func(path string) bool { return isPath(path, s.Path) })
	}
	outboxes = slices.DeleteFunc(outboxes, func(s Spool) bool {
		return !isOpen(s) && slices.ContainsFunc(cfg.Uploaders, func(u config.Uploader) bool {
			return slices.Contains(u.Nexthop.Clusters(), fsm.ClusterName(s.Cluster))
		})
	})
	inboxes = slices.DeleteFunc(inboxes, func(s Spool) bool {
		return !isOpen(s) && slices.ContainsFunc(cfg.Collectors, func(c config.Collector) bool { return string(c.Cluster) == s.Cluster })
	})
	return outboxes, inboxes
}

// hasWritten reports whether a text begins with the plan's configuration.
func (p Plan) hasWritten(text string) bool {
	return strings.HasPrefix(withoutSendExisting(text), withoutSendExisting(p.configuration()))
}

// WithExistingKey returns the plan with the network key of an earlier run that wrote the same
// configuration. If there was no such run, or the key is missing or unreadable, the plan is unchanged.
func (p Plan) WithExistingKey() Plan {
	if !p.IsMember() || !p.IsConfigured() {
		return p
	}
	path, _ := p.secret()
	if old, err := readRegular(path); err == nil && !HasOnlyComments(old) { // Check reports the error
		p.Keys = old
	}
	return p
}

// Apply creates the directories and files, and gives the node's user access to the named directories. It leaves files
// that already have the right content as they are. After an error it has undone all changes.
// A Plan with a value that the loader rejects results in [config.Problems].
func (p Plan) Apply(ctx context.Context) (Result, error) {
	c, err := p.change()
	if err != nil {
		return Result{}, err
	}
	return c.Apply(ctx)
}

// Preview returns the result that Apply would have, without Grants and Backups. It changes nothing.
func (p Plan) Preview() (Result, error) {
	c, err := p.change()
	if err != nil {
		return Result{}, err
	}
	for _, dir := range c.dirs {
		for path := dir.path; !exists(path) && path != filepath.Dir(path); path = filepath.Dir(path) {
			c.NewDirs = append(c.NewDirs, path)
		}
	}
	slices.Sort(c.NewDirs)
	c.NewDirs = slices.Compact(c.NewDirs)
	if err := c.loadDraft(c.NewDirs); err != nil {
		return Result{}, err
	}
	previous := p.findPrevious()
	r := Result{Config: c.Next, Created: c.NewDirs, Succession: p.describe(previous, p.planReset(previous), c.Next)}
	r.Written, _, err = c.Files()
	return r, cmp.Or(err, c.CheckAccess())
}

// change translates the plan.
func (p Plan) change() (c *Change, err error) {
	text, _ := os.ReadFile(p.ConfigFile) // files reports an error
	c = &Change{
		Installed: Installed{Config: config.Config{File: p.ConfigFile}, Owner: p.Owner, file: p.ConfigFile, text: string(text), isPlanned: true},
	}
	c.beforeFiles = p.requestReset
	c.files, err = p.files()
	if err != nil || p.Existing == Renew {
		return c, err
	}
	c.beforeFiles = func(in *installer) error {
		if err := p.takeOverState(in); err != nil {
			return err
		}
		return p.requestReset(in)
	}
	c.dropIn = p.DropIn
	c.dataDir = p.DataDir
	c.isUserChosen = p.IsUserChosen
	c.Skipped = p.Skipped
	c.firstDataDir = p.firstDataDir
	c.readsAll = p.ReadsAll()
	c.startsLater = !p.Starts
	c.usesServiceDir = !p.IsDirChosen && (p.UsesDir() || p.Management == Managed)
	if p.DataDir != "" {
		c.dirs = append(c.dirs, newDir{p.DataDir, 0o750, privateDir})
	}
	c.dirs = append(c.dirs, managedDirs(p.ManagedParents())...)
	for _, s := range slices.Concat(p.InUse()) {
		dir := newDir{s.Path, 0o755, ownDir}
		if slices.Contains(p.SendDirs, s) || slices.Contains(p.CollectDirs, s) {
			dir = namedSpool(s.Path)
		}
		c.dirs = append(c.dirs, dir)
	}
	for _, s := range p.SendDirs {
		c.Outboxes = append(c.Outboxes, Opened{Spool: s, Archive: p.Archive})
		c.shared = append(c.shared, sharing{dir: s.Path, files: true, subdirectories: p.Local.Send.Subdirectories(s, p.Subdirectories)})
	}
	for _, s := range p.CollectDirs {
		c.shared = append(c.shared, sharing{
			dir:            s.Path,
			isInbox:        true,
			isTree:         p.Local.Collect.HasTree(s),
			subdirectories: p.CollectsSubdirectories(s),
		})
	}
	if p.Archive != "" {
		c.dirs = append(c.dirs, namedArchive(p.Archive))
		c.shared = append(c.shared, sharing{dir: p.Archive, subdirectories: p.Subdirectories || p.sendsTrees()})
	}
	// Only a new network key means a new network. A repeated run must not help a member that has lost its state.
	mayForm := p.FormsOnce && !p.hasKeysInPlace()
	if p.Existing == Replace {
		mayForm = p.FormsOnce || p.formsNetwork()
	}
	if mayForm && len(c.files) > 0 && c.files[0].isSecret {
		c.finish = p.writePermit
	}
	return c, nil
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
		hasKeys := f.isSecret && p.holdsKeys(old)
		switch {
		case err != nil:
			return nil, err
		case hasKeys && p.Owner != nil && p.PreviousOwner() == nil && p.LacksSettings(): // root has put it there, and the node could not read it
			f.text = old
		// an earlier run wrote it, and the operator may have added to it
		case hasKeys, strings.HasPrefix(old, f.text), !f.isSecret && p.hasWritten(old):
			continue
		case old != "" && HasOnlyComments(old):
			if !f.isSecret {
				f.text += "\n" + old
			}
		case old != "":
			conflicts = append(conflicts, f.path)
			f.keepBackup = true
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
		return nil, fmt.Errorf("the invitation is for %s, but %s configures the node %s; to rename the site, change the setting name first; if this machine is a copy, use --force instead of --renew", p.Name, p.ConfigFile, cfg.Name)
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

// HasOnlyComments reports whether a configuration is empty, as the package's sample is.
func HasOnlyComments(text string) bool {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			return false
		}
	}
	return true
}

// KnowsDataDir reports whether the plan determines the node's data directory. A user without a home has no default, so
// the operator gives the directory at the start.
func (p Plan) KnowsDataDir() bool {
	usesHome := p.DataDir == "" && p.DropIn == "" && p.Owner != nil && p.Owner.Name != service.User
	return !usesHome || exists(p.Owner.Home)
}

// firstDataDir returns the data directory that the node will have at its first start.
func (p Plan) firstDataDir(r Result) string {
	inherited := os.Getenv("BUCKET_RELAY_DATA_DIR") // set in the image
	switch {
	case p.DropIn != "" || p.DataDir != "":
		return r.Config.DataDir
	case inherited != "" && p.Owner == nil && !p.Starts:
		return inherited
	}
	return p.ProcessDataDir(r)
}

// writePermit lets the first member form its network, unless its data directory already holds one.
func (p Plan) writePermit(in *installer) error {
	dir := p.firstDataDir(in.result)
	id, _ := datadir.ReadIdentity(filepath.Join(dir, datadir.IdentityFile)) // the node reports an unreadable identity
	if id.NetworkID != "" || datadir.HasPermit(dir) {
		return nil
	}
	if err := in.createPermit(dir); err != nil {
		return fmt.Errorf("prepare the data directory, which --data-dir chooses: %w", err)
	}
	return nil
}

func (in *installer) createPermit(dataDir string) error {
	if err := in.makeDataDir(dataDir); err != nil {
		return err
	}
	path := filepath.Join(dataDir, datadir.PermitFile)
	uid, gid := in.owner.IDs()
	if err := safepath.ReplaceFile(path, nil, 0o640, uid, gid); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(path) })
	return nil
}

// makeDataDir creates a default data directory. Missing parents in the home of the node's user belong to that user.
func (in *installer) makeDataDir(dir string) error {
	if parent := filepath.Dir(dir); in.owner != nil && !exists(parent) && nearestOwner(parent).UID == in.owner.UID {
		if err := in.makeDataDir(parent); err != nil {
			return err
		}
	}
	return in.makeDir(dir, 0o750, in.owner)
}

// knownServers returns a site's network.servers and the addresses that it has learned. Like the node, it uses only
// network.servers if it cannot read the learned addresses.
func (p Plan) knownServers(cfg config.Config) []string {
	if cfg.DataDir == config.DefaultDataDir(func(string) string { return "" }, os.Geteuid()) { // the file names none
		cfg.DataDir = p.ProcessDataDir(Result{Config: cfg})
	}
	id, err := datadir.ReadIdentity(filepath.Join(cfg.DataDir, datadir.IdentityFile))
	if err != nil || !cfg.LearnsServers() {
		return cfg.Network.Servers
	}
	roster := site.NewRoster(site.RosterConfig{NodeID: id.NodeID, Servers: cfg.Network.Servers, Logger: slog.New(slog.DiscardHandler)})
	if roster.Load(filepath.Join(cfg.DataDir, datadir.ServersFile), id.NetworkID) != nil {
		return cfg.Network.Servers
	}
	return roster.URLs()
}
