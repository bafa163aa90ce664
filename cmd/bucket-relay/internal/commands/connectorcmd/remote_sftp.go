package connectorcmd

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

// sftpFlags are the flags that apply only to an sftp:// URL.
type sftpFlags struct {
	cfg   sftp.Config
	proxy string
	set   *pflag.FlagSet
}

// register adds the flags for the connection to the command, and with forUploads those for storing files.
func (s *sftpFlags) register(cmd *cobra.Command, forUploads bool) {
	f := pflag.NewFlagSet("sftp", pflag.ContinueOnError)
	f.StringVar(&s.cfg.Identity, "identity", "", "`FILE` with the private key")
	f.StringVar(&s.cfg.PassphraseFile, "passphrase-file", "", "`FILE` with the passphrase of the private key (default --password-file)")
	f.StringVar(&s.cfg.PasswordFile, "password-file", "", "`FILE` with the password")
	f.StringVar(&s.cfg.KnownHosts, "known-hosts", "", "`FILE` with the server's host key (default ~/.ssh/known_hosts and /etc/ssh/ssh_known_hosts)")
	if forUploads {
		f.StringVar(&s.cfg.TempName, "temp-name", "", "`PATTERN` for the name during the upload (default "+sftp.DefaultTempName+")")
		f.BoolVar(&s.cfg.InPlace, "in-place", false, "write under the final name; the partner may see partial or repeated files")
	}
	f.StringVar(&s.proxy, "proxy", "", "`URL` of an HTTP proxy, or env for $HTTPS_PROXY")
	s.set = f
	cli.AddFlagGroup(cmd, "Flags for an sftp:// URL", f)
	cli.NoCompletion(cmd, "proxy")
	if forUploads {
		cli.NoCompletion(cmd, "temp-name")
	}
}

// config returns the configuration for a URL.
func (s *sftpFlags) config(url string) (sftp.Config, error) {
	s.cfg.URL = url
	route, err := proxy.Route(s.proxy)
	if err != nil {
		return s.cfg, fmt.Errorf("--proxy is %w", err)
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
	return s.cfg, nil
}

// proxyFailure describes a failed connection to an SFTP server through a proxy.
func proxyFailure(address string, err error) *remote.Failure {
	f := &remote.Failure{Cause: remote.Denied, Reason: fmt.Sprintf("cannot connect to %s: %s", address, dial.Cause(err))}
	switch {
	case errors.Is(err, proxy.ErrDenied):
		f.Remedy = "correct --proxy, or ask the proxy's operator to allow CONNECT to this host and port"
	case errors.Is(err, proxy.ErrSetting):
		f.Cause = remote.Unsupported
		f.Remedy = "correct the variable and restart the command"
	default:
		f.Cause = remote.Unreachable
		f.Remedy = "if this persists, check --proxy, the address in the URL and the server"
	}
	return f
}
