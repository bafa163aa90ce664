package connectorcmd

import (
	"cmp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/s3"
)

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
