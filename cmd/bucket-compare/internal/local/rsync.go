//go:build linux

package local

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// sshSettings keeps the connection open. AES-GCM is faster than the default cipher, and the other tools use it too.
const sshSettings = `Ciphers aes128-gcm@openssh.com
ControlMaster auto
ControlPath ssh-control
ControlPersist 10
`

// rsyncTransfer moves the files with rsync over an ssh connection that is already open.
func rsyncTransfer(more ...string) transferFunc {
	return func(_ context.Context, t trial) (result, error) {
		address, err := freeAddress()
		if err != nil {
			return result{}, err
		}
		if err := t.StartSSHD(harness.Loopback, address, sshSettings); err != nil {
			return result{}, err
		}
		if err := t.run("ssh", "-F", harness.SSHConfig, "127.0.0.1", "true"); err != nil {
			return result{}, err
		}
		args := []string{"--archive", "--remove-source-files", harness.RsyncShell, t.source + "/", "127.0.0.1:" + t.target + "/"}
		begin := time.Now()
		err = t.run("rsync", slices.Concat(more, args)...)
		r := result{took: time.Since(begin)}
		return r, errors.Join(err, t.run("ssh", "-F", harness.SSHConfig, "-O", "exit", "127.0.0.1"))
	}
}
