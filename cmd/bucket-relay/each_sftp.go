package main

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/proxy"
	"github.com/bucket-relay/bucket-relay/spool/remote"
	"github.com/bucket-relay/bucket-relay/spool/remote/sftp"
)

// sftpFlags are the flags of `each` that apply only to --to sftp://.
type sftpFlags struct {
	cfg   sftp.Config
	proxy string
}

// register adds the flags to the command and returns them.
func (s *sftpFlags) register(cmd *cobra.Command) *pflag.FlagSet {
	f := pflag.NewFlagSet("sftp", pflag.ContinueOnError)
	f.StringVar(&s.cfg.Identity, "identity", "", "SFTP: `FILE` with the private key")
	f.StringVar(&s.cfg.PassphraseFile, "passphrase-file", "", "SFTP: `FILE` with the passphrase of the private key (default --password-file)")
	f.StringVar(&s.cfg.PasswordFile, "password-file", "", "SFTP: `FILE` with the password")
	f.StringVar(&s.cfg.KnownHosts, "known-hosts", "", "SFTP: `FILE` with the server's host key (default ~/.ssh/known_hosts and /etc/ssh/ssh_known_hosts)")
	f.StringVar(&s.cfg.TempName, "temp-name", "", "SFTP: `PATTERN` for the name during the upload (default "+sftp.DefaultTempName+")")
	f.BoolVar(&s.cfg.InPlace, "in-place", false, "SFTP: write under the final name; the partner may see partial or repeated files")
	f.StringVar(&s.proxy, "proxy", "", "SFTP: `URL` of an HTTP proxy, or env for $HTTPS_PROXY")
	cmd.Flags().AddFlagSet(f)
	noCompletion(cmd, "temp-name", "proxy")
	return f
}

func (s *sftpFlags) open(url string, overwrite bool) (destination, error) {
	s.cfg.URL, s.cfg.Overwrite = url, overwrite
	route, err := proxy.Route(s.proxy)
	if err != nil {
		return nil, fmt.Errorf("--proxy is %w", err)
	}
	if route != nil {
		s.cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := route.Dial(ctx, dial.Dialer{Timeout: remote.ConnectTimeout}, address)
			if err != nil {
				return nil, proxyFailure(address, err)
			}
			return conn, nil
		}
	}
	return sftp.New(s.cfg)
}

// proxyFailure describes a failed connection to an SFTP server through a proxy.
func proxyFailure(address string, err error) *remote.Failure {
	f := &remote.Failure{Cause: remote.Denied, Reason: fmt.Sprintf("cannot connect to %s: %s", address, dial.Cause(err))}
	switch {
	case errors.Is(err, proxy.ErrDenied):
		f.Remedy = "correct --proxy, or ask the proxy's operator to allow CONNECT to this host and port"
	case errors.Is(err, proxy.ErrSetting):
		f.Cause, f.Remedy = remote.Unsupported, "correct the variable and restart `each`"
	default:
		f.Cause, f.Remedy = remote.Unreachable, "if this persists, check --proxy, the address in --to and the server"
	}
	return f
}
