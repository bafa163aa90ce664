package main

import (
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/each/s3"
	"github.com/bucket-relay/bucket-relay/spool/each/sftp"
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
	url  string
	s3   s3.Config
	sftp sftp.Config
}

// destination is an each.Destination that holds connections.
type destination interface {
	each.Destination
	io.Closer
}

func (d *destinationFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&d.url, "to", "", "upload each file to this s3:// or sftp:// `URL` instead of running a command")
	f.StringVar(&d.s3.Endpoint, "endpoint", "", "S3: `URL` of the store (default $AWS_ENDPOINT_URL, the AWS profile, or Amazon S3)")
	f.StringVar(&d.s3.Region, "region", "", "S3: region of the bucket (default $AWS_REGION, the AWS profile, or ask the store)")
	f.BoolVar(&d.s3.Overwrite, "overwrite", false, "S3: replace an object of the same name; for stores without conditional writes")
	f.BoolVar(&d.s3.InstanceRole, "instance-role", false, "S3: get credentials from the role of the instance, container or pod")
	f.StringVar(&d.sftp.Identity, "identity", "", "SFTP: `FILE` with the private key")
	f.StringVar(&d.sftp.PasswordFile, "password-file", "", "SFTP: `FILE` with the password, or with the passphrase of the private key")
	f.StringVar(&d.sftp.KnownHosts, "known-hosts", "", "SFTP: `FILE` with the server's host key (default ~/.ssh/known_hosts)")
	f.BoolVar(&d.sftp.InPlace, "in-place", false, "SFTP: write under the final name; the partner may see partial or repeated files")
	noCompletion(cmd, "to", "endpoint", "region")
}

// open returns the destination, or nil without --to. It does not contact the server.
func (d *destinationFlags) open() (destination, error) {
	scheme, _, _ := strings.Cut(d.url, "://")
	switch {
	case scheme != "s3" && d.s3 != (s3.Config{}):
		return nil, errors.New("--endpoint, --region, --overwrite and --instance-role need --to s3://BUCKET")
	case scheme != "sftp" && d.sftp != (sftp.Config{}):
		return nil, errors.New("--identity, --password-file, --known-hosts and --in-place need --to sftp://USER@HOST")
	case d.url == "":
		return nil, nil
	case scheme == "s3":
		d.s3.URL = d.url
		return s3.New(d.s3)
	case scheme == "sftp":
		d.sftp.URL = d.url
		return sftp.New(d.sftp)
	}
	return nil, errors.New("--to must begin with s3:// or sftp://; to publish a command's output in a directory, use --out")
}
