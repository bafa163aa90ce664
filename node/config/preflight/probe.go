package preflight

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ProbeSpools runs the node's own tests of the selected outboxes and inboxes as the node's user, and returns a problem
// for each that the node would reject. It creates and removes hidden files. It skips a missing or hung directory.
func (c Check) ProbeSpools(isSelected func(config.SpoolProbe) bool) (ps config.Problems) {
	hung := c.Config.HungDirs()
	for _, p := range c.Config.SpoolProbes() {
		isHung := slices.ContainsFunc(p.Paths, func(path string) bool { return slices.Contains(hung, path) })
		if isHung || !isSelected(p) {
			continue
		}
		err := c.runProbe(p)
		isDenied := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
		if isDenied && c.MayBeUnmounted {
			continue
		}
		if err != nil {
			reason, remedy := message.Explain(err)
			ps.Add(p.At, message.First(remedy, c.probeRemedy(p.Paths[0], err)), "the node cannot use %s %s: %s",
				p.Role, p.Paths[0], reason.OneLine())
		}
	}
	return ps
}

// runProbe opens the directories as the caller, because the service's sandbox may skip ancestors that the node's user
// cannot pass.
func (c Check) runProbe(p config.SpoolProbe) error {
	var dirs []disk.Dir
	for _, path := range p.Paths {
		d, err := disk.Open(path)
		isSquashed := c.User != nil && errors.Is(err, fs.ErrPermission) // only an NFS server denies root what it allows the user
		if errors.Is(err, fs.ErrNotExist) || isSquashed {
			return nil
		}
		if err != nil {
			return err
		}
		defer func() { _ = d.Close() }() // nothing in it needs to be durable
		dirs = append(dirs, d)
	}
	if c.User == nil {
		return p.Run(dirs)
	}
	var result error
	if err := c.asUser(func() { result = p.Run(dirs) }); err != nil {
		return nil // the directory is untested, and Problems says so
	}
	return result
}

// asUser calls fn with the ids and capabilities of the node. c.User must not be nil.
func (c Check) asUser(fn func()) error {
	if c.Unit.ReadsAll() {
		return perm.AsReader(c.User, fn)
	}
	return perm.As(c.User, fn)
}

// probeRemedy returns the remedy for an error that has none of its own.
func (c Check) probeRemedy(dir string, err error) message.Text {
	if !errors.Is(err, fs.ErrPermission) {
		return message.Of("repair the directory or its mount, or use another directory")
	}
	user := userdb.OwnName()
	if c.User != nil {
		user = c.User.Name
	}
	return message.Of(cmp.Or(mount.AccessRemedy(dir, user), "let the user "+user+" write there, or use another directory"))
}
