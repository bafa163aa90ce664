package launch

import (
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// detached returns the attributes of a node that outlives the terminal. Like the systemd unit, it
// gives another user CAP_LEASE, if this process may pass that on.
func detached(user *userdb.User) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true}
	if user == nil {
		return attr
	}
	attr.Credential = &syscall.Credential{Uid: uint32(user.UID), Gid: uint32(user.GID)}
	for _, gid := range user.Groups {
		attr.Credential.Groups = append(attr.Credential.Groups, uint32(gid))
	}
	if has, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_LEASE, 0, 0, 0); has == 1 { // a container may lack it
		attr.AmbientCaps = []uintptr{unix.CAP_LEASE}
	}
	return attr
}
