//go:build !arm && !386

package perm

import "golang.org/x/sys/unix"

const sysSetresuid, sysSetresgid = unix.SYS_SETRESUID, unix.SYS_SETRESGID
