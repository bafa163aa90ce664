//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// In sshdConfig, %[1]s is the testbed's directory and %[2]s is the centre's address.
const sshdConfig = `ListenAddress %[2]s
HostKey "%[1]s/host-key"
AuthorizedKeysFile "%[1]s/user-key.pub"
AuthenticationMethods publickey
StrictModes no
PermitUserRC no
PidFile none
SetEnv "HOME=%[1]s"
`

// sshConfig uses paths relative to the testbed's directory, because the path of a socket is short.
const sshConfig = `IdentityFile user-key
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile known-hosts
StrictHostKeyChecking accept-new
BatchMode yes
`

// keepSSHOpen makes all runs of rsync share one ssh connection.
const keepSSHOpen = `ControlMaster auto
ControlPath ssh-control
ControlPersist yes
`

// startRsync starts sshd at the centre, and runs rsync at the site whenever files are waiting.
func startRsync(b *testbed, moreSSHConfig string) error {
	sshd, err := exec.LookPath("sshd") // sshd must be started with its absolute path
	if err != nil {
		return err
	}
	for _, key := range []string{"host-key", "user-key"} {
		if err := b.runLogged("ssh-keygen", b.command(b.link.Centre, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)); err != nil {
			return err
		}
	}
	err = errors.Join(
		os.MkdirAll("/run/sshd", 0o755), // the privilege separation directory on Debian
		b.write("sshd_config", fmt.Sprintf(sshdConfig, b.dir, wan.CentreAddress)),
		b.write("ssh_config", sshConfig+moreSSHConfig))
	if err != nil {
		return err
	}
	b.serve("sshd", b.command(b.link.Centre, sshd, "-D", "-e", "-f", b.path("sshd_config")))
	if err := b.awaitPort(22); err != nil {
		return err
	}
	b.running.Go(func() { b.fail(rsyncLoop(b)) })
	return nil
}

func rsyncLoop(b *testbed) error {
	for {
		select {
		case <-b.ctx.Done():
			return nil
		case <-b.dropped:
		}
		if err := rsyncOnce(b); err != nil {
			return err
		}
	}
}

// rsyncOnce copies the waiting files and then removes them. That is faster on a distant link than
// --remove-source-files, which limits the number of files in flight.
func rsyncOnce(b *testbed) error {
	if b.copies {
		return b.runLogged("rsync", b.command(b.link.Site, "rsync", "-az", "--rsh=ssh -F ssh_config", outboxDir+"/", wan.CentreAddress+":"+b.path(inboxDir)+"/"))
	}
	entries, err := os.ReadDir(b.path(outboxDir))
	if err != nil || len(entries) == 0 {
		return err
	}
	var list strings.Builder
	for _, e := range entries {
		fmt.Fprintln(&list, e.Name())
	}
	cmd := b.command(b.link.Site, "rsync", "--times", "--compress", "--files-from=-", "--rsh=ssh -F ssh_config",
		outboxDir+"/", wan.CentreAddress+":"+b.path(inboxDir)+"/")
	cmd.Stdin = strings.NewReader(list.String())
	if err := b.runLogged("rsync", cmd); err != nil {
		return err
	}
	for _, e := range entries {
		err = errors.Join(err, os.Remove(b.path(outboxDir, e.Name())))
	}
	return err
}
