package connectorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/s3"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

// serverFlags are the flags with which `each --to` and `fetch` reach a partner's server.
type serverFlags struct {
	s3   s3Flags
	sftp sftpFlags
}

func (s *serverFlags) register(cmd *cobra.Command, forUploads bool) {
	s.s3.register(cmd, forUploads)
	s.sftp.register(cmd, forUploads)
}

// checkScheme rejects the flags of another kind of server. urlFlag precedes the URL in the message.
func (s *serverFlags) checkScheme(scheme, urlFlag string) error {
	if name := usedFlag(s.s3.set); name != "" && scheme != "s3" {
		return fmt.Errorf("--%s needs %ss3://BUCKET", name, urlFlag)
	}
	if name := usedFlag(s.sftp.set); name != "" && scheme != "sftp" {
		return fmt.Errorf("--%s needs %ssftp://USER@HOST", name, urlFlag)
	}
	return nil
}

// openSource returns the source at a URL. It does not contact the server.
func (s *serverFlags) openSource(url string) (remote.Source, error) {
	scheme, _, _ := strings.Cut(url, "://")
	if scheme != "s3" && scheme != "sftp" {
		return nil, errors.New("the URL must begin with s3:// or sftp://")
	}
	if err := s.checkScheme(scheme, "a URL like "); err != nil {
		return nil, err
	}
	if scheme == "s3" {
		cfg, err := s.s3.config(url)
		if err != nil {
			return nil, err
		}
		return s3.NewSource(cfg)
	}
	cfg, err := s.sftp.config(url)
	if err != nil {
		return nil, err
	}
	return sftp.NewSource(cfg)
}

// usedFlag returns the name of a flag that does not have its default value, or "".
func usedFlag(flags *pflag.FlagSet) (name string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if name == "" && f.Value.String() != f.DefValue {
			name = f.Name
		}
	})
	return name
}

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

// s3Flags are the flags that apply only to an s3:// URL.
type s3Flags struct {
	cfg s3.Config
	set *pflag.FlagSet
}

// register adds the flags for the connection to the command, and with forUploads those for storing objects.
func (s *s3Flags) register(cmd *cobra.Command, forUploads bool) {
	f := pflag.NewFlagSet("s3", pflag.ContinueOnError)
	f.StringVar(&s.cfg.Endpoint, "endpoint", "", "`URL` of the store (default $AWS_ENDPOINT_URL, the AWS profile, or Amazon S3)")
	f.StringVar(&s.cfg.Region, "region", "", "region of the bucket (default $AWS_REGION, the AWS profile, or the one that the store names)")
	f.BoolVar(&s.cfg.InstanceRole, "instance-role", false, "get credentials from the role of the instance, container or pod")
	if forUploads {
		f.StringVar(&s.cfg.Encryption, "sse", "", "server-side encryption `TYPE`: AES256, aws:kms or aws:kms:dsse")
		f.StringVar(&s.cfg.KMSKey, "sse-kms-key-id", "", "ID, alias or ARN of the KMS `KEY`; implies --sse aws:kms")
		f.StringVar(&s.cfg.StorageClass, "storage-class", "", "storage `CLASS` of the objects, such as STANDARD_IA")
		f.StringArrayVar(&s.cfg.Headers, "header", nil, "further request `HEADER`, such as 'x-amz-acl: private'; may be repeated")
	} else {
		f.StringArrayVar(&s.cfg.Headers, "header", nil, "further request `HEADER`, such as 'x-amz-request-payer: requester'; may be repeated")
		f.BoolVar(&s.cfg.IgnoreETag, "ignore-etag", false, "do not verify content against ETags, for a store whose ETags only look like an MD5")
	}
	s.set = f
	cli.AddFlagGroup(cmd, "Flags for an s3:// URL", f)
	cli.NoCompletion(cmd, "endpoint", "region", "header")
	if forUploads {
		cli.NoCompletion(cmd, "sse", "sse-kms-key-id", "storage-class")
	}
}

// config returns the configuration for a URL.
func (s *s3Flags) config(url string) (s3.Config, error) {
	s.cfg.URL = url
	return s.cfg, cmp.Or(proxy.CheckEnvironment("https"), proxy.CheckEnvironment("http"))
}
