package setup

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
)

// ServiceUser is the user that the package creates and the systemd unit runs as.
const ServiceUser = "bucket-relay"

// Owner is the user that runs the node.
type Owner struct {
	Name     string
	UID, GID int
}

// LookupOwner returns the user with the given name, or nil for the caller. An empty name means
// ServiceUser if the caller is root and that user exists, and otherwise the caller.
func LookupOwner(name string) (*Owner, error) {
	isRoot := os.Geteuid() == 0
	if name == "" {
		if _, err := user.Lookup(ServiceUser); err != nil || !isRoot {
			return nil, nil
		}
		name = ServiceUser
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("user %q does not exist on this machine", name)
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	switch {
	case uidErr == nil && uid == os.Geteuid():
		return nil, nil
	case uidErr != nil || gidErr != nil || !isRoot:
		return nil, errors.New("only root can create files for another user")
	}
	return &Owner{Name: u.Username, UID: uid, GID: gid}, nil
}

// give makes the user the owner of a file or directory. A nil Owner changes nothing.
func (o *Owner) give(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, o.UID, o.GID)
}

// share gives a file the user's group and keeps its owner. A nil Owner changes nothing.
func (o *Owner) share(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, -1, o.GID)
}
