package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Change is everything that one command changes on the machine. [Installed.Add], [Installed.Close] and [Plan.Apply] create it.
type Change struct {
	Installed
	Next              config.Config // the configuration afterwards
	NewOwner          *userdb.User  // the node's user afterwards, or nil if the user stays
	Edits             []Edit
	Outboxes, Inboxes []Opened // the directories that the change names
	Moved             []Spool  // the previous paths of the inboxes that move
	Converted         []Edit   // the removed entries of the outboxes that become copied directories
	NewDirs           []string // the directories to create
	Skipped           []string // the copied directories whose existing files are not sent

	draft          *edit.File
	dirs           []newDir
	files          []file                 // the secret and the configuration, if they change
	dataDir        string                 // the setting, or "" for the service's default
	firstDataDir   func(Result) string    // nil unless the node is new
	beforeFiles    func(*installer) error // the step before the secret and the configuration, or nil
	finish         func(*installer) error // the last step, or nil
	shared         []sharing              // without their user
	repairs        bool                   // the change also gives access to configured directories that the node cannot use
	closed         []sharing              // see findClosed
	unavailable    []string
	formerStaging  []string // the node empties these outboxes, so it keeps its access
	isUserChosen   bool
	readsAll       bool
	usesServiceDir bool // a new node has the default base directory
	startsLater    bool // the command does not start the new node, and warns of the directories that it cannot access
	applied        installer
}

// Edit is one change in the configuration file.
type Edit struct {
	Path    string   `json:"path"` // of the outbox or inbox, or the name of an alarm
	Effect  string   `json:"effect"`
	Removed []string `json:"removed,omitempty"` // the lines of a removed entry
}

// NewEntry is the effect of an [Edit] that adds an entry without options.
const NewEntry = "new entry"

// Opened is an outbox or inbox that a change names.
type Opened struct {
	Spool
	IsNew             bool   `json:"new"`
	Subdirectories    bool   `json:"subdirectories"`
	HadSubdirectories bool   `json:"-"`
	Archive           string `json:"archive,omitempty"`
	IsCopied          bool   `json:"copy,omitempty"` // Path is a copied directory
	GainsTree         bool   `json:"-"`
	GainsResults      bool   `json:"-"`
	// AsksSubdirectories is set for an inbox if a flag or an option has decided Subdirectories.
	AsksSubdirectories bool `json:"-"`
}

// GainsFiles reports whether the node finds files in the directory that it did not look for before.
func (o Opened) GainsFiles() bool {
	return o.IsNew || o.GainsTree || (o.Subdirectories && !o.HadSubdirectories)
}

func (n Installed) newChange() (*Change, error) {
	draft, err := edit.Parse(n.text)
	return &Change{Installed: n, Next: n.Config, draft: draft, dataDir: n.dataDirSetting(), readsAll: dropInReadsAll(n.dropIn)}, err
}

func (c *Change) validate() (err error) {
	if len(c.Edits) > 0 {
		c.files = []file{{path: c.file, text: c.draft.String(), edited: c.text}}
	}
	c.Next, err = c.load(c.Config.File, config.Draft{Text: c.draft.String(), NewDirs: c.NewDirs})
	if err != nil {
		return err
	}
	return c.checkExcludeFiles()
}

// checkExcludeFiles rejects a directory that gains files while its exclude file is unusable. Set-up could neither announce
// nor skip those files, and the node would send them after the repair.
func (c *Change) checkExcludeFiles() error {
	for _, u := range c.Next.Uploaders {
		gainsFiles := slices.ContainsFunc(c.Outboxes, func(o Opened) bool { return o.Path == u.Dir() && o.GainsFiles() })
		if err := u.ExcludeFrom.Err(); err != nil && gainsFiles {
			return fmt.Errorf("%w; correct the file first, or add the option no-exclude_from", err)
		}
	}
	return nil
}

// use records that the node needs a directory. isNamed says that the path comes from the command line.
func (c *Change) use(s sharing, isNamed bool) {
	if !isNamed && (!c.isTrusted() || c.Config.HasFault(s.dir)) {
		return
	}
	if !exists(s.dir) && !slices.Contains(c.NewDirs, s.dir) {
		if c.isConfigured(s.dir) && (!isNamed || c.Config.HasOpened(s.dir)) {
			return // its disk may not be mounted, and files must not go to the mount point
		}
		dir := namedArchive(s.dir)
		if s.files || s.isInbox {
			dir = namedSpool(s.dir)
		}
		c.NewDirs = append(c.NewDirs, s.dir)
		c.dirs = append(c.dirs, dir)
	}
	if dir, err := LocalDir(s.dir); err == nil { // a configured path may have become a link to a home directory
		s.dir = dir
		s.isConfigured = c.isConfigured(dir)
		s.wasOpened = c.Config.HasOpened(dir)
		c.shared = append(c.shared, s)
	}
}

// isConfigured reports whether the node had a directory before the change.
func (c *Change) isConfigured(dir string) bool {
	return slices.ContainsFunc(append(c.Config.WritableDirs(), spoolPaths(c.Config)...), func(path string) bool { return isPath(path, dir) })
}

// User returns the node's user after the change, or nil for the caller.
func (c *Change) User() *userdb.User { return cmp.Or(c.NewOwner, c.Owner) }

// Files returns the files that [Change.Apply] would write or remove, and whether the service would need a restart.
func (c *Change) Files() (paths []string, restart bool, err error) {
	dropIns, err := c.changedDropIns()
	for _, f := range slices.Concat(c.files, dropIns) {
		paths = append(paths, f.path)
		if c.Unit != nil && f.path == c.dropIn {
			old, _ := readRegular(f.path) // changedDropIns has read it
			restart = service.NeedsRestart(old, f.text)
		}
	}
	return paths, restart, err
}

// CheckAccess returns an error if the caller cannot create the directories or replace the files of the change. It
// writes nothing, and checks only on Linux.
func (c *Change) CheckAccess() error {
	files, _, err := c.Files()
	if err != nil {
		return err
	}
	for _, path := range slices.Concat(c.NewDirs, files) {
		if err := checkReplaceable(path); err != nil {
			return fmt.Errorf("cannot write %s: %w", path, err)
		}
	}
	return nil
}

// Apply makes the change on disk. With NewOwner, the node must be stopped. After an error, Apply has undone all
// changes. It writes the configuration last, so an interrupted change can be repeated.
func (c *Change) Apply(ctx context.Context) (_ Result, err error) {
	c.applied = installer{owner: c.User()}
	in := &c.applied
	dir := filepath.Dir(c.file)
	unlock := func() {}
	defer func() {
		if err != nil {
			err = errors.Join(err, in.rollBack())
		}
		unlock()
	}()
	if err := c.makeServiceDirs(in); err != nil {
		return Result{}, err
	}
	if err := in.makeDir(dir, 0o755, nil); err != nil {
		return Result{}, err
	}
	if unlock, err = lockDir(dir); err != nil {
		return Result{}, err
	}
	repairAccess := func(in *installer) error { return c.repairAccess(ctx, in) }
	probeSpools := func(in *installer) error { return c.probeSpools(ctx, in) }
	writeRecords := func(in *installer) error { return c.writeRecords(ctx, in) }
	for _, step := range []func(*installer) error{
		c.checkUnedited, c.makeDirs, c.loadNext, c.checkSupported, c.shareDirs, c.handOver, repairAccess, probeSpools,
		writeRecords, c.writeDropIns, c.writeFiles,
	} {
		if err := step(in); err != nil {
			return Result{}, err
		}
	}
	for _, path := range in.obsolete {
		_ = safepath.Remove(path) // a leftover is as private as the original was
	}
	return in.result, nil
}

// Undo reverts [Change.Apply], for a node that has rejected the change.
func (c *Change) Undo() error { return c.applied.rollBack() }

// FinishMoves takes the previous paths of moved inboxes out of the drop-ins. Call it once the inboxes are open.
func (c *Change) FinishMoves() error {
	c.Moved = nil
	return c.writeDropIns(&c.applied)
}

func (c *Change) checkUnedited(*installer) error {
	if c.isPlanned {
		return nil
	}
	text, err := readRegular(c.file)
	if err == nil && text != c.text {
		return fmt.Errorf("%s was edited in the meantime, so the command must be repeated", c.file)
	}
	return err
}

func (c *Change) makeDirs(in *installer) error {
	dirs := c.dirs
	if c.repairs && c.isTrusted() && !preflight.AwaitsBaseDir(c.Next) {
		dirs = append(managedDirs(c.Next.Managed.Parents()), dirs...)
	}
	for _, dir := range dirs {
		if err := in.create(dir); err != nil {
			return err
		}
	}
	return nil
}

// loadNext loads the resulting configuration. The loader can test the file system of a new directory only now.
func (c *Change) loadNext(in *installer) error {
	err := c.loadDraft(nil)
	in.result.Config = c.Next
	return err
}

// loadDraft sets Next from the files that the change writes. The directories in missing need not exist.
func (c *Change) loadDraft(missing []string) (err error) {
	draft := config.Draft{Text: c.text, NewDirs: missing, NewFiles: map[string]config.NewFile{}}
	for _, f := range c.files {
		if f.isSecret {
			draft.NewFiles[f.path] = config.NewFile{Content: f.content(), Mode: 0o600}
		} else {
			draft.Text = f.text
		}
	}
	if len(c.files) > 0 || c.isPlanned {
		c.Next, err = c.load(c.Config.File, draft)
	}
	return err
}

func (c *Change) writeFiles(in *installer) error {
	if c.beforeFiles != nil {
		if err := c.beforeFiles(in); err != nil {
			return err
		}
	}
	for i, f := range c.files {
		if err := in.write(f); err != nil {
			return err
		}
		in.result.Written = slices.Insert(in.result.Written, i, f.path) // before the drop-ins
	}
	if c.finish == nil {
		return nil
	}
	return c.finish(in)
}

// checkReplaceable returns an error if the caller can neither create a path nor replace it and keep its owner.
func checkReplaceable(path string) error {
	if !perm.IsSupported {
		return nil
	}
	dir := nearestExisting(filepath.Dir(path))
	if err := perm.CheckWritable(dir + string(filepath.Separator) + "."); err != nil { // the dot follows a link
		return fmt.Errorf("directory %s: %w", dir, err)
	}
	if caller := os.Geteuid(); caller != 0 && exists(path) && perm.OwnerOf(path).UID != caller {
		return fmt.Errorf("it belongs to another user: %w", fs.ErrPermission)
	}
	return nil
}

// probeSpools rejects a change with an outbox or inbox that fails the node's own tests. It tests only the directories of
// the change, so that a failed disk does not prevent the change of another directory.
func (c *Change) probeSpools(ctx context.Context, in *installer) (err error) {
	check := preflight.Check{Config: withoutFileGroups(c.Next), Unit: c.Unit, MayBeUnmounted: c.startsLater}
	if in.owner != nil {
		check.User, err = preflight.Account(ctx, c.Next, strconv.Itoa(in.owner.UID))
		if err != nil {
			return nil // the caller's permissions say nothing about the node's
		}
	}
	var named []string
	for _, dir := range c.dirs {
		named = append(named, dir.path)
	}
	if c.repairs { // otherwise these directories are being closed
		for _, o := range slices.Concat(c.Outboxes, c.Inboxes) {
			named = append(named, o.Path)
		}
	}
	problems := check.ProbeSpools(func(p config.SpoolProbe) bool {
		isNamed := slices.ContainsFunc(named, func(path string) bool { return isPath(p.Dir, path) })
		return isNamed && !awaitsHandover(p.Paths[0], in.owner)
	})
	if len(problems) > 0 {
		return problems
	}
	return nil
}

// withoutFileGroups returns a configuration whose inboxes assign no group. A script may add the node's user to that group
// after the set-up, so a missing membership is only a warning.
func withoutFileGroups(cfg config.Config) config.Config {
	cfg.Collectors = slices.Clone(cfg.Collectors)
	for i := range cfg.Collectors {
		cfg.Collectors[i].FileGroup = ""
	}
	return cfg
}

// awaitsHandover reports whether the state of a spool belongs to a previous user of the node. The handover needs the new
// configuration, so it cannot come first; see [Plan.ForeignPaths].
func awaitsHandover(dir string, user *userdb.User) bool {
	state := filepath.Join(dir, ".relay")
	return user != nil && exists(state) && perm.OwnerOf(state).UID != user.UID
}
