package connectorcmd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
