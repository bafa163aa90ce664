//go:build arm || 386

package perm

import "golang.org/x/sys/unix"

// On these architectures the calls without the suffix take 16-bit ids, which are too small for most name services.
const sysSetresuid, sysSetresgid = unix.SYS_SETRESUID32, unix.SYS_SETRESGID32
