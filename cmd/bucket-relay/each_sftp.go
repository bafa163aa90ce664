package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/spool/each/sftp"
)

// sftpFlags are the flags of `each` that apply only to --to sftp://.
type sftpFlags struct{ cfg sftp.Config }

// register adds the flags to the command and returns them.
func (s *sftpFlags) register(cmd *cobra.Command) *pflag.FlagSet {
	f := pflag.NewFlagSet("sftp", pflag.ContinueOnError)
	f.StringVar(&s.cfg.Identity, "identity", "", "SFTP: `FILE` with the private key")
	f.StringVar(&s.cfg.PasswordFile, "password-file", "", "SFTP: `FILE` with the password, or with the passphrase of the private key")
	f.StringVar(&s.cfg.KnownHosts, "known-hosts", "", "SFTP: `FILE` with the server's host key (default ~/.ssh/known_hosts)")
	f.BoolVar(&s.cfg.InPlace, "in-place", false, "SFTP: write under the final name; the partner may see partial or repeated files")
	cmd.Flags().AddFlagSet(f)
	return f
}

func (s *sftpFlags) open(url string) (destination, error) {
	s.cfg.URL = url
	return sftp.New(s.cfg)
}
