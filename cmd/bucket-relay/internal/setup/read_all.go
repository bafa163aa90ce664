package setup

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// mayReadFile is the effect of a Grant for one existing file.
const mayReadFile = "may read this file"

// FirstPrivateFile returns a file in dir that a user could not read before the grants, or "".
func FirstPrivateFile(grants []Grant, user, dir string) string {
	for _, g := range grants {
		if g.Effect == mayReadFile && g.User == user && isBelow(g.Path, dir) {
			return g.Path
		}
	}
	return ""
}

// dropInReadsAll reports whether a drop-in has the option --read-all. The drop-in is the option's only record.
func dropInReadsAll(path string) bool {
	text, _ := readRegular(path) // changedDropIns reports the error
	var unit service.Unit
	unit.Apply(path, text)
	return unit.ReadsAll()
}

// checkReadAll returns an error if a node must not get the option.
func checkReadAll(dropIn, configFile string) error {
	if dropIn == "" {
		return errors.New("the option applies only to the systemd service, and needs sudo; run any other node as a user who can read the files")
	}
	if exists(configFile) && !IsTrustedFile(configFile) {
		return untrustedError(configFile)
	}
	return service.CheckHardLinks()
}

// checkReader requires the operator to name any other user than the service's own. The node trusts its data directory,
// so the option extends to the user who owns that directory.
func checkReader(user *userdb.User, isChosen bool) error {
	if isChosen || user == nil || user.Name == service.User {
		return nil
	}
	return fmt.Errorf("the service runs as %s, who could then read every file through it; add --user %s, or --user %s if you accept that",
		user.Name, service.User, config.ShellWord(user.Name))
}

func untrustedError(configFile string) error {
	return fmt.Errorf("another user can edit the configuration; review it, and run: sudo chown root %s && sudo chmod 640 %[1]s", config.ShellWord(configFile))
}

// SetReadAll makes the change give or withdraw the right to read files whatever their owner and mode. Call it after
// [Change.RunAs]. Unless the operator has named a user, the service returns to its own user where that is enough.
func (c *Change) SetReadAll(on bool) error {
	c.readsAll = on
	if !on {
		return nil
	}
	if err := checkReadAll(c.dropIn, c.file); err != nil {
		return err
	}
	err := checkReader(c.User(), c.isUserChosen || !c.GainsReadAll())
	if err == nil || c.mayNeedItsUser() {
		return err
	}
	own, err := LookupOwner(service.User)
	if err != nil {
		return err
	}
	return c.RunAs(own)
}

// mayNeedItsUser reports whether the node has work for which --read-all cannot replace the rights of its present user.
func (c *Change) mayNeedItsUser() bool {
	for _, u := range c.Next.Uploaders {
		if movesTrees := u.Copy == "" && u.Subdirectories; movesTrees {
			return true
		}
	}
	for _, dir := range c.Next.Directories() {
		if c.Config.HasFault(dir.Path) {
			return true
		}
		_, on := mount.Nearest(dir.Path)
		if !on.IsLocal() || mount.FixesOwners(dir.Path) {
			return true
		}
	}
	return hasConnectors(c.file)
}

// ReadsAll reports whether the service has the option --read-all after the change.
func (c *Change) ReadsAll() bool { return c.readsAll }

// GainsReadAll reports whether the change gives the option to a user who does not have it yet.
func (c *Change) GainsReadAll() bool {
	return c.readsAll && (c.NewOwner != nil || !dropInReadsAll(c.dropIn))
}

// keepsReadAll reports whether an earlier run of the same plan has the option. A node with another configuration may
// belong to another network, so it does not inherit the option.
func (p Plan) keepsReadAll() bool { return p.IsConfigured() && dropInReadsAll(p.DropIn) }

// ReadsAll reports whether the planned service has the option --read-all.
func (p Plan) ReadsAll() bool {
	if p.ReadAll == nil {
		return p.keepsReadAll()
	}
	return *p.ReadAll
}

// GainsReadAll reports whether the plan turns the option on. It returns an error if the plan cannot set the option.
func (p Plan) GainsReadAll() (bool, error) {
	switch {
	case p.ReadAll != nil && p.Existing == Renew:
		return false, errors.New("--renew replaces only the token; set the option with 'sudo bucket-relay add'")
	case !p.ReadsAll() || p.keepsReadAll():
		return false, nil
	}
	return true, cmp.Or(checkReadAll(p.DropIn, p.ConfigFile), checkReader(p.Owner, p.IsUserChosen))
}
