//go:build unix && !linux

package launch

import (
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// detached returns the attributes of a node that outlives the terminal.
func detached(user *userdb.User) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true}
	if user != nil {
		attr.Credential = &syscall.Credential{Uid: uint32(user.UID), Gid: uint32(user.GID)}
	}
	return attr
}
