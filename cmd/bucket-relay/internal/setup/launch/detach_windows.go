package launch

import (
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// detached returns the attributes of a node that outlives the console. The node always runs as the caller.
func detached(*userdb.User) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP}
}
