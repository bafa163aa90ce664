package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// In these configurations, %[1]s is the trial's directory and %[2]s is the server's port. AES-GCM is faster than
// the default cipher, and the other tools use it too.
const (
	sshdConfig = `ListenAddress 127.0.0.1:%[2]s
HostKey "%[1]s/key"
AuthorizedKeysFile "%[1]s/key.pub"
AuthenticationMethods publickey
StrictModes no
PermitUserRC no
PidFile none
SetEnv "HOME=%[1]s"
`
	sshConfig = `Port %[2]s
IdentityFile "%[1]s/key"
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile "%[1]s/known-hosts"
StrictHostKeyChecking accept-new
BatchMode yes
Ciphers aes128-gcm@openssh.com
ControlMaster auto
ControlPath "%[1]s/c"
ControlPersist 10
`
)

// rsyncTransfer moves the files with rsync over an ssh connection that is already open.
func rsyncTransfer(more ...string) transferFunc {
	return func(ctx context.Context, t trial) (_ result, err error) {
		config, stop, err := t.startSSHD(ctx)
		if err != nil {
			return result{}, err
		}
		defer func() { err = errors.Join(err, stop()) }()
		if err := run(ctx, "ssh", "-F", config, "127.0.0.1", "true"); err != nil {
			return result{}, err
		}
		defer func() { err = errors.Join(err, run(ctx, "ssh", "-F", config, "-O", "exit", "127.0.0.1")) }()
		begin := time.Now()
		err = run(ctx, "rsync", append(more, "--archive", "--remove-source-files", "--rsh=ssh -F '"+config+"'", t.source+"/", "127.0.0.1:"+t.target+"/")...)
		return result{took: time.Since(begin)}, err
	}
}

// startSSHD starts a server for the current user, and returns the path of the client's configuration.
func (t trial) startSSHD(ctx context.Context) (config string, stop func() error, err error) {
	sshd, err := exec.LookPath("sshd") // sshd must be started with its absolute path
	if err != nil {
		sshd = "/usr/sbin/sshd" // not in the PATH of an ordinary user
	}
	address, err := freeAddress()
	if err != nil {
		return "", nil, err
	}
	_, port, _ := net.SplitHostPort(address)
	_ = os.MkdirAll("/run/sshd", 0o755) // only root needs this directory
	config, serverConfig := filepath.Join(t.dir, "ssh_config"), filepath.Join(t.dir, "sshd_config")
	err = errors.Join(
		run(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(t.dir, "key")),
		os.WriteFile(serverConfig, fmt.Appendf(nil, sshdConfig, t.dir, port), 0o600),
		os.WriteFile(config, fmt.Appendf(nil, sshConfig, t.dir, port), 0o600))
	if err != nil {
		return "", nil, err
	}
	stop, err = serve(ctx, address, sshd, "-D", "-f", serverConfig)
	return config, stop, err
}
