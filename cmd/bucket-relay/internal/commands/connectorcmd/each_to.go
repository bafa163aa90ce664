package connectorcmd

import (
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/s3"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

const eachToHelp = `With --to, each file is uploaded whole, and removed when the server has it:
  s3://BUCKET/PREFIX         uses the standard AWS variables and files
  sftp://USER@HOST:PORT/DIR  needs --identity or --password-file, and the
                             server's host key in --known-hosts`

// destinationFlags are the flags of `each` that select and configure a destination.
type destinationFlags struct {
	url       string
	overwrite bool
	probeName string
	serverFlags
}

// destination is a remote.Destination that holds connections.
type destination interface {
	remote.Destination
	io.Closer
}

func (d *destinationFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&d.url, "to", "", "upload each file to this s3:// or sftp:// `URL` instead of running a command")
	f.BoolVar(&d.overwrite, "overwrite", false, "with --to: replace a file or object of the same name")
	f.StringVar(&d.probeName, "probe-name", "", "with --to: `NAME` of the test file, if the server allows only certain names or with --in-place")
	cli.NoCompletion(cmd, "to", "probe-name")
	cli.GroupFlags(cmd, "Flags for uploads", "to", "overwrite", "probe-name")
	d.serverFlags.register(cmd, true)
}

// open returns the destination, or nil without --to. It does not contact the server.
func (d *destinationFlags) open() (destination, error) {
	scheme, _, _ := strings.Cut(d.url, "://")
	d.s3.cfg.ProbeName = d.probeName
	d.sftp.cfg.ProbeName = d.probeName
	d.s3.cfg.Overwrite = d.overwrite
	d.sftp.cfg.Overwrite = d.overwrite
	if err := d.checkScheme(scheme, "--to "); err != nil {
		return nil, err
	}
	switch {
	case d.url == "" && d.overwrite:
		return nil, errors.New("--overwrite needs --to")
	case d.url == "" && d.probeName != "":
		return nil, errors.New("--probe-name needs --to")
	case d.url == "":
		return nil, nil
	case scheme == "s3":
		cfg, err := d.s3.config(d.url)
		if err != nil {
			return nil, err
		}
		return s3.New(cfg)
	case scheme == "sftp":
		cfg, err := d.sftp.config(d.url)
		if err != nil {
			return nil, err
		}
		return sftp.New(cfg)
	}
	return nil, errors.New("--to must begin with s3:// or sftp://; to publish a command's output in a directory, use --out")
}
