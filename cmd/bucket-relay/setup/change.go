package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
)

// Change is a validated change of an installed node. [Installed.Add] and [Installed.Close] create it.
type Change struct {
	Installed
	Next              config.Config // the configuration afterwards
	NewOwner          *Owner        // the node's user afterwards, or nil if the user stays
	Edits             []Edit
	Outboxes, Inboxes []Opened // the directories that the change names
	Moved             []Spool  // the previous paths of the inboxes that move
	NewDirs           []string // the directories to create

	draft        *edit.File
	shared       []sharing // without their user
	repairs      bool      // the change also gives access to configured directories that the node cannot use
	isUserChosen bool
	applied      installer
}

// Edit is one change in the configuration file.
type Edit struct {
	Path    string   `json:"path"` // of the outbox or inbox
	Effect  string   `json:"effect"`
	Removed []string `json:"removed,omitempty"` // the lines of a removed entry
}

// Opened is an outbox or inbox that a change names.
type Opened struct {
	Spool
	IsNew             bool   `json:"new"`
	Subdirectories    bool   `json:"subdirectories"`
	HadSubdirectories bool   `json:"-"`
	Archive           string `json:"archive,omitempty"`
}

func (n Installed) newChange() (*Change, error) {
	draft, err := edit.Parse(n.text)
	return &Change{Installed: n, Next: n.Config, draft: draft}, err
}

func (c *Change) validate() (err error) {
	c.Next, err = c.load(c.Config.File, config.Draft{Text: c.draft.String(), NewDirs: c.NewDirs})
	return err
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
		c.NewDirs = append(c.NewDirs, s.dir)
	}
	if dir, err := LocalDir(s.dir); err == nil { // a configured path may have become a link to a home directory
		s.dir = dir
		c.shared = append(c.shared, s)
	}
}

// isConfigured reports whether the node had a directory before the change.
func (c *Change) isConfigured(dir string) bool {
	return slices.ContainsFunc(append(c.Config.WritableDirs(), spoolPaths(c.Config)...), func(path string) bool { return isPath(path, dir) })
}

// User returns the node's user after the change, or nil for the caller.
func (c *Change) User() *Owner {
	if c.NewOwner != nil {
		return c.NewOwner
	}
	return c.Owner
}

// servicePlan returns the plan from which the drop-ins are built. A moved inbox reads its ledger at the previous path.
func (c *Change) servicePlan() Plan {
	p := Plan{ConfigFile: c.Config.File, DropIn: c.dropIn, DataDir: c.dataDirSetting(), HTTP: c.Next.HTTP, Owner: c.User()}
	p.IsUserChosen, p.changesUser = c.isUserChosen || c.Unit != nil && c.Unit.UserFile == c.dropIn, c.NewOwner != nil
	if c.isUserOverridden() {
		p.Owner = nil
	}
	p = p.withDirsOf(c.Next)
	for _, s := range c.Moved {
		if !isBelow(s.Path, p.configured...) {
			p.configured = append(p.configured, s.Path)
		}
	}
	return p
}

// Files returns the files that [Change.Apply] would write or remove, and whether the service would need a restart.
func (c *Change) Files() (paths []string, restart bool, err error) {
	if len(c.Edits) > 0 {
		paths = append(paths, c.file)
	}
	dropIns, err := c.servicePlan().changedDropIns()
	for _, f := range dropIns {
		paths = append(paths, f.path)
	}
	return paths, c.Unit != nil && slices.Contains(paths, c.dropIn), err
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
func (c *Change) Apply(ctx context.Context) ([]Grant, error) {
	unlock, err := lockDir(filepath.Dir(c.file))
	if err != nil {
		return nil, err
	}
	defer unlock()
	c.applied = installer{owner: c.User()}
	for _, step := range []func(*installer) error{
		c.checkUnedited, c.makeDirs, c.shareDirs, c.handOver,
		func(in *installer) error { return c.repairAccess(ctx, in) },
		func(in *installer) error { return in.writeDropIns(c.servicePlan()) },
		c.writeConfig,
	} {
		if err := step(&c.applied); err != nil {
			return nil, errors.Join(err, c.applied.rollBack())
		}
	}
	return c.applied.result.Grants, nil
}

// Undo reverts [Change.Apply], for a node that has rejected the change.
func (c *Change) Undo() error { return c.applied.rollBack() }

// FinishMoves takes the previous paths of moved inboxes out of the drop-ins. Call it once the inboxes are open.
func (c *Change) FinishMoves() error {
	c.Moved = nil
	return c.applied.writeDropIns(c.servicePlan())
}

func (c *Change) checkUnedited(*installer) error {
	text, err := readRegular(c.file)
	if err == nil && text != c.text {
		return fmt.Errorf("%s was edited in the meantime, so the command must be repeated", c.file)
	}
	return err
}

func (c *Change) makeDirs(in *installer) error {
	if base := c.Next.Managed.BaseDir; c.repairs && c.isTrusted() && base != "" && !c.Next.AwaitsBaseDir() {
		if err := in.makeManagedParents(Plan{Management: Managed, Dir: base}); err != nil {
			return err
		}
	}
	for _, dir := range c.NewDirs {
		mode := fs.FileMode(0o700) // an outbox's mode may be all that protects the files in its archive
		if slices.Contains(spoolPaths(c.Next), dir) {
			mode = 0o750
		}
		if err := in.makeNamedDir(dir, mode); err != nil {
			return err
		}
	}
	return nil
}

// shareDirs gives the node access to the named directories. It also lets the owners of outboxes into a new
// archive, and the operator into every new directory that belongs to the node.
func (c *Change) shareDirs(in *installer) error {
	if in.owner == nil {
		return nil
	}
	if c.NewOwner != nil { // before the handover, so that default ACLs name the new user
		for _, s := range c.handedDirs() {
			s.files = s.files || s.isInbox && c.Owner.Name != ServiceUser // a person keeps the unread files, which each must read
			c.use(s, false)
		}
	}
	for _, s := range c.shared {
		users := []*Owner{in.owner}
		if slices.Contains(c.NewDirs, s.dir) && OwnerOf(s.dir).UID == in.owner.UID {
			users = append(users, Operator())
		}
		for _, o := range c.Outboxes {
			if o.Archive == s.dir {
				if s.subdirectories = s.subdirectories || o.Subdirectories; slices.Contains(c.NewDirs, s.dir) {
					users = append(users, OwnerOf(o.Path))
				}
			}
		}
		if c.Config.HasOpened(s.dir) && !s.subdirectories && c.NewOwner == nil {
			continue // an administrator may have arranged its permissions without ACLs
		}
		for _, s.user = range slices.DeleteFunc(users, func(u *Owner) bool { return u == nil || u.UID == 0 }) {
			isOptional := s.user != in.owner || c.isConfigured(s.dir) // repairAccess tests a configured directory
			if err := in.shareOrExplain(s); err != nil && (!isOptional || !errors.Is(err, errors.ErrUnsupported)) {
				return err
			}
		}
	}
	return nil
}

// repairAccess shares the configured directories that the node's user cannot use.
func (c *Change) repairAccess(ctx context.Context, in *installer) error {
	if in.owner == nil || !c.repairs || !c.isTrusted() {
		return nil
	}
	account, err := c.Next.ServiceAccount(ctx, strconv.Itoa(in.owner.UID))
	if err != nil {
		return err
	}
	cfg := c.Next
	if c.Unit != nil {
		service := *c.Unit
		service.Apply(c.dropIn, c.servicePlan().dropIn())
		cfg = cfg.InUnit(&service)
	}
	denied := cfg.InaccessibleDirs(account)
	for _, s := range sharingsOf(c.Next, in.owner) {
		if !slices.Contains(denied, s.dir) || c.Next.HasFault(s.dir) {
			continue
		}
		if s.dir, err = LocalDir(s.dir); err != nil {
			return err
		}
		if err := in.shareOrExplain(s); err != nil {
			return err
		}
	}
	return nil
}

// sharingsOf returns the access that a node's user needs to each outbox, archive and inbox.
func sharingsOf(c config.Config, user *Owner) (all []sharing) {
	for _, u := range c.Uploaders {
		all = append(all, sharing{dir: u.Spool, user: user, files: true, subdirectories: u.Subdirectories})
		if u.Archive != "" {
			all = append(all, sharing{dir: u.Archive, user: user, subdirectories: u.Subdirectories})
		}
	}
	for _, col := range inboxes(c) {
		all = append(all, sharing{dir: col.Spool, user: user, isInbox: true, subdirectories: col.HasDirectories()})
	}
	return all
}

func (c *Change) writeConfig(in *installer) (err error) {
	if len(c.Edits) == 0 {
		return nil
	}
	// The loader can test the file system of a new directory only now.
	if c.Next, err = c.load(c.Config.File, config.Draft{Text: c.draft.String()}); err != nil {
		return err
	}
	if err := replaceContent(c.file, c.draft.String()); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return replaceContent(c.file, c.text) })
	return nil
}
