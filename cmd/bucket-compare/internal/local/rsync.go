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

// rsyncTransfer moves the files with rsync, which removes each source file itself.
func rsyncTransfer(more ...string) transferFunc {
	return overOpenSSH(func(t trial) error { return t.rsync(append(slices.Clip(more), "--remove-source-files")...) })
}

// tunedRsyncTransfer is the fastest form of rsync that survives a power cut: a copy, one sync, and then the removal.
func tunedRsyncTransfer() transferFunc {
	return overOpenSSH(func(t trial) error {
		if err := t.rsync(); err != nil {
			return err
		}
		if err := t.run("sync", "--file-system", t.target); err != nil {
			return err
		}
		return t.run("find", t.source, "-type", "f", "-delete")
	})
}

func (t trial) rsync(flags ...string) error {
	return t.run("rsync", append(flags, "--archive", harness.RsyncShell, t.source+"/", "127.0.0.1:"+t.target+"/")...)
}

// overOpenSSH times move with an ssh connection that is already open.
func overOpenSSH(move func(trial) error) transferFunc {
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
		begin := time.Now()
		err = move(t)
		r := result{took: time.Since(begin)}
		return r, errors.Join(err, t.run("ssh", "-F", harness.SSHConfig, "-O", "exit", "127.0.0.1"))
	}
}
