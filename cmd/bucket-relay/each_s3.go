package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/spool/each/s3"
)

// s3Flags are the flags of `each` that apply only to --to s3://.
type s3Flags struct{ cfg s3.Config }

// register adds the flags to the command and returns them.
func (s *s3Flags) register(cmd *cobra.Command) *pflag.FlagSet {
	f := pflag.NewFlagSet("s3", pflag.ContinueOnError)
	f.StringVar(&s.cfg.Endpoint, "endpoint", "", "S3: `URL` of the store (default $AWS_ENDPOINT_URL, the AWS profile, or Amazon S3)")
	f.StringVar(&s.cfg.Region, "region", "", "S3: region of the bucket (default $AWS_REGION, the AWS profile, or ask the store)")
	f.BoolVar(&s.cfg.InstanceRole, "instance-role", false, "S3: get credentials from the role of the instance, container or pod")
	cmd.Flags().AddFlagSet(f)
	noCompletion(cmd, "endpoint", "region")
	return f
}

func (s *s3Flags) open(url string, overwrite bool) (destination, error) {
	s.cfg.URL, s.cfg.Overwrite = url, overwrite
	return s3.New(s.cfg)
}
