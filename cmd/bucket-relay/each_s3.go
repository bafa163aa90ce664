package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/spool/remote/s3"
)

// s3Flags are the flags of `each` that apply only to --to s3://.
type s3Flags struct{ cfg s3.Config }

// register adds the flags to the command and returns them.
func (s *s3Flags) register(cmd *cobra.Command) *pflag.FlagSet {
	f := pflag.NewFlagSet("s3", pflag.ContinueOnError)
	f.StringVar(&s.cfg.Endpoint, "endpoint", "", "S3: `URL` of the store (default $AWS_ENDPOINT_URL, the AWS profile, or Amazon S3)")
	f.StringVar(&s.cfg.Region, "region", "", "S3: region of the bucket (default $AWS_REGION, the AWS profile, or the one that the store names)")
	f.BoolVar(&s.cfg.InstanceRole, "instance-role", false, "S3: get credentials from the role of the instance, container or pod")
	f.StringVar(&s.cfg.Encryption, "sse", "", "S3: server-side encryption `TYPE`: AES256, aws:kms or aws:kms:dsse")
	f.StringVar(&s.cfg.KMSKey, "sse-kms-key-id", "", "S3: ID, alias or ARN of the KMS `KEY`; implies --sse aws:kms")
	f.StringVar(&s.cfg.StorageClass, "storage-class", "", "S3: storage `CLASS` of the objects, such as STANDARD_IA")
	f.StringArrayVar(&s.cfg.Headers, "header", nil, "S3: further request `HEADER`, such as 'x-amz-acl: private'; may be repeated")
	cmd.Flags().AddFlagSet(f)
	noCompletion(cmd, "endpoint", "region", "sse", "sse-kms-key-id", "storage-class", "header")
	return f
}

func (s *s3Flags) open(url string, overwrite bool) (destination, error) {
	s.cfg.URL, s.cfg.Overwrite = url, overwrite
	return s3.New(s.cfg)
}
