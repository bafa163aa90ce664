package config

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// Account is a user whose permissions [Config.ObstaclesFor] tests.
type Account struct {
	Name     string
	UID, GID int
	Groups   []int // supplementary groups
}

// ServiceAccount returns the account that runs the node, or nil if that is the caller's own.
//
// name is a user name or id. If it is empty and the caller is root, the account is the owner of
// data_dir. The groups come from the user database and, if the systemd unit bucket-relay runs as
// this user, from the unit. Only root on Linux can name another account.
func (c Config) ServiceAccount(ctx context.Context, name string) (*Account, error) {
	canSwitch := runtime.GOOS == "linux" && os.Geteuid() == 0
	gid := -1
	if name == "" {
		var uid int
		if uid, gid = ownerOf(c.DataDir); uid <= 0 || !canSwitch {
			return nil, nil
		}
		name = strconv.Itoa(uid)
	}
	a, err := lookupAccount(name, gid)
	switch {
	case err != nil || a.UID == os.Geteuid():
		return nil, err
	case !canSwitch:
		return nil, errors.New("only root on Linux can test the permissions of another user; run the command as that user")
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// This fails where systemd does not run, and then there is no unit to consider.
	if unit, err := exec.CommandContext(ctx, "systemctl", "show", "--property=User,Group,SupplementaryGroups", "bucket-relay.service").Output(); err == nil {
		a.applyUnit(string(unit))
	}
	return a, nil
}

// lookupAccount finds a user by name or id. An id without an entry in the user database, as in a
// container, gets the group gid, or the group with the same id if gid is negative.
func lookupAccount(name string, gid int) (*Account, error) {
	uid, atoiErr := strconv.Atoi(name)
	u, err := user.Lookup(name)
	if atoiErr == nil {
		u, err = user.LookupId(name)
	}
	switch {
	case err != nil && (atoiErr != nil || uid < 0):
		return nil, fmt.Errorf("user %s does not exist on this machine", quote(name))
	case err != nil && gid < 0:
		return &Account{Name: name, UID: uid, GID: uid}, nil
	case err != nil:
		return &Account{Name: name, UID: uid, GID: gid}, nil
	}
	a := &Account{Name: u.Username}
	a.UID, _ = strconv.Atoi(u.Uid) // ids are numeric except on Windows, where the account is not used
	a.GID, _ = strconv.Atoi(u.Gid)
	groups, _ := u.GroupIds() // without a group database the user has no supplementary groups
	a.Groups = groupIDs(groups)
	return a, nil
}

// applyUnit adds the groups from the output of systemctl show, if the unit runs as this account.
func (a *Account) applyUnit(properties string) {
	unit := map[string]string{}
	for line := range strings.Lines(properties) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = value
	}
	if unit["User"] != a.Name && unit["User"] != strconv.Itoa(a.UID) {
		return
	}
	for _, gid := range groupIDs(strings.Fields(unit["Group"])) {
		a.GID = gid
	}
	a.Groups = append(a.Groups, groupIDs(strings.Fields(unit["SupplementaryGroups"]))...)
}

// groupIDs resolves group names and ids, and skips unknown names.
func groupIDs(groups []string) (ids []int) {
	for _, name := range groups {
		if g, err := user.LookupGroup(name); err == nil {
			name = g.Gid
		}
		if id, err := strconv.Atoi(name); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}
