package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/httpapi/proxy"
	"github.com/bucket-relay/bucket-relay/spool/remote"
)

const eachToHelp = `With --to, each file is uploaded instead, and removed when the server has it. The
file arrives whole, replaces nothing (a~2.json if a.json exists) and is not
duplicated by a crash. While the server is unreachable or full, or rejects the
credentials, all files wait and 'bucket-relay spools' shows why.

  s3://BUCKET/PREFIX         uses the standard AWS variables and files
  sftp://USER@HOST:PORT/DIR  needs --identity or --password-file, and the
                             server's host key in --known-hosts`

// destinationFlags are the flags of `each` that select and configure a destination.
type destinationFlags struct {
	url       string
	overwrite bool
	probeName string
	s3        s3Flags
	sftp      sftpFlags

	s3Only, sftpOnly *pflag.FlagSet
}

// destination is an remote.Destination that holds connections.
type destination interface {
	remote.Destination
	io.Closer
}

func (d *destinationFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&d.url, "to", "", "upload each file to this s3:// or sftp:// `URL` instead of running a command")
	f.BoolVar(&d.overwrite, "overwrite", false, "with --to: replace a file or object of the same name")
	f.StringVar(&d.probeName, "probe-name", "", "with --to: `NAME` of the test file, if the server allows only certain names or with --in-place")
	noCompletion(cmd, "to", "probe-name")
	d.s3Only, d.sftpOnly = d.s3.register(cmd), d.sftp.register(cmd)
}

// open returns the destination, or nil without --to. It does not contact the server.
func (d *destinationFlags) open() (destination, error) {
	scheme, _, _ := strings.Cut(d.url, "://")
	d.s3.cfg.ProbeName, d.sftp.cfg.ProbeName = d.probeName, d.probeName
	switch forS3, forSFTP := usedFlag(d.s3Only), usedFlag(d.sftpOnly); {
	case scheme != "s3" && forS3 != "":
		return nil, fmt.Errorf("--%s needs --to s3://BUCKET", forS3)
	case scheme != "sftp" && forSFTP != "":
		return nil, fmt.Errorf("--%s needs --to sftp://USER@HOST", forSFTP)
	case d.url == "" && d.overwrite:
		return nil, errors.New("--overwrite needs --to")
	case d.url == "" && d.probeName != "":
		return nil, errors.New("--probe-name needs --to")
	case d.url == "":
		return nil, nil
	case scheme == "s3":
		if err := cmp.Or(proxy.CheckEnvironment("https"), proxy.CheckEnvironment("http")); err != nil {
			return nil, err
		}
		return d.s3.open(d.url, d.overwrite)
	case scheme == "sftp":
		return d.sftp.open(d.url, d.overwrite)
	}
	return nil, errors.New("--to must begin with s3:// or sftp://; to publish a command's output in a directory, use --out")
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
