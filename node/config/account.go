package config

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/userdb"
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
	u, err := userdb.Lookup(name)
	if errors.Is(err, userdb.ErrUnknown) {
		return nil, fmt.Errorf("user %s %w", quote(name), userdb.ErrUnknown)
	} else if err != nil {
		return nil, err
	}
	if u.IsUnlisted && gid >= 0 {
		u.GID = gid
	}
	return &Account{Name: u.Name, UID: u.UID, GID: u.GID, Groups: u.Groups}, nil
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
		if id, err := userdb.LookupGroup(name); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}
