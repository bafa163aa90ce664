//go:build linux

package harness

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
)

const (
	// SSHConfig is the name of the client's configuration, which [Workspace.StartSSHD] writes.
	SSHConfig = "ssh_config"
	// RsyncShell is the flag that makes rsync use that configuration.
	RsyncShell = "--rsh=ssh -F " + SSHConfig
)

// In serverSettings, %[1]s is the workspace's directory and %[2]s is the server's address.
const serverSettings = `ListenAddress %[2]s
HostKey "%[1]s/host-key"
AuthorizedKeysFile "%[1]s/user-key.pub"
AuthenticationMethods publickey
StrictModes no
PermitUserRC no
PidFile none
SetEnv "HOME=%[1]s"
`

// clientSettings uses paths relative to the workspace, because the path of a socket must be short.
const clientSettings = `Port %s
IdentityFile user-key
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile known-hosts
StrictHostKeyChecking accept-new
BatchMode yes
`

// StartSSHD starts a server for the current user with new keys, and waits until it listens on address.
// It appends moreSettings to the client's configuration.
func (w *Workspace) StartSSHD(host Host, address, moreSettings string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	for _, key := range []string{"host-key", "user-key"} {
		generate := w.Command(host, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
		if err := w.RunLogged("ssh-keygen", generate); err != nil {
			return err
		}
	}
	err = errors.Join(
		w.Write("sshd_config", fmt.Sprintf(serverSettings, w.Dir, address)),
		w.Write(SSHConfig, fmt.Sprintf(clientSettings, port)+moreSettings))
	if err != nil {
		return err
	}
	sshd, err := exec.LookPath("sshd") // sshd must be started with its absolute path
	if err != nil {
		sshd = "/usr/sbin/sshd" // not in the PATH of an ordinary user
	}
	_ = os.MkdirAll("/run/sshd", 0o755) // Debian's directory for privilege separation, which only root needs
	w.Serve("sshd", w.Command(host, sshd, "-D", "-e", "-f", w.Path("sshd_config")))
	return w.AwaitListener(host, address)
}
