package connectorcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

// addCredentials gives the service what it needs to log in, and points the flags to its copies.
func (s *serviceFlags) addCredentials(ctx context.Context, c *cli.Call, j job, p *instance.Plan) error {
	for name, value := range p.Variables { // this process must find the same server as the service
		if instance.IsAWSVariable(name) || instance.IsProxyVariable(name) {
			_ = os.Setenv(name, value) // the name is valid
		}
	}
	if strings.HasPrefix(j.url, "s3://") {
		p.InheritProxy()
		return p.InheritAWS()
	}
	if !strings.HasPrefix(j.url, "sftp://") {
		return nil
	}
	if j.server.sftp.proxy == "env" {
		p.InheritProxy()
	}
	cfg, err := j.server.sftp.config(j.url)
	if err != nil {
		return cli.Usage(err)
	}
	for flag, source := range map[string]string{
		"identity":        cfg.Identity,
		"passphrase-file": cfg.PassphraseFile,
		"password-file":   cfg.PasswordFile,
	} {
		if source == "" {
			continue
		}
		path, err := p.Copy(flag, source)
		if err = errors.Join(err, c.Cmd.Flags().Set(flag, path)); err != nil {
			return fmt.Errorf("--%s: %w", flag, err)
		}
	}
	if cfg.Identity != "" {
		if _, err := p.Copy("identity-cert.pub", cfg.Identity+"-cert.pub"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	key, err := sftp.ScanHostKey(ctx, cfg, instance.StoredPath(p.Instance, "known-hosts"))
	if err != nil {
		return err
	}
	if err := s.confirmHostKey(ctx, c, key); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return c.Cmd.Flags().Set("known-hosts", p.Store("known-hosts", []byte(key.KnownHosts)))
}

// confirmHostKey returns an error unless a file or the operator vouches for a host key. It never asks about a changed
// host key, which may be an attack.
func (s *serviceFlags) confirmHostKey(ctx context.Context, c *cli.Call, key sftp.HostKey) error {
	presents := fmt.Sprintf("%s presents the host key %s %s", key.Address, key.Type, key.Fingerprint)
	const remedy = "confirm the fingerprint with the server's operator, and repeat the command with --host-key FINGERPRINT"
	switch {
	case s.hostKey == key.Fingerprint:
		return nil
	case s.hostKey != "":
		return fmt.Errorf("%s, which differs from --host-key; ask the server's operator for the fingerprint of that type", presents)
	case key.IsTrusted:
		return nil
	case key.HasChanged:
		return fmt.Errorf("%s, which differs from its known host key; %s", presents, remedy)
	}
	answer, err := cli.Ask(ctx, c, presents+".\nHas the server's operator confirmed this fingerprint? [y/N] ")
	if err != nil && !errors.Is(err, cli.ErrNoAnswer) {
		return err
	}
	if !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
		return fmt.Errorf("%s, which is unknown; %s", presents, remedy)
	}
	return nil
}
