package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const remedyCredentials = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the command, correct its AWS credentials file, or use --instance-role"

// credentialsTimeout limits the search for credentials. A credential_process may wait for input that never comes.
const credentialsTimeout = time.Minute

// errNoCredentials is returned when only a metadata service is left to ask, and --instance-role is not given.
var errNoCredentials = errors.New("neither the AWS variables nor the AWS profile have an access key")

// provider implements aws.CredentialsProvider with the SDK's sources. It reads the AWS files in each call.
type provider struct {
	instanceRole bool
	region       string          // of the service that issues the credentials for a role
	transport    *http.Transport // its dialer is used
}

// Retrieve returns credentials or a *remote.Failure. Credentials without an expiry get one of a minute, so a rotated
// file takes effect without a restart.
func (p provider) Retrieve(ctx context.Context) (aws.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, credentialsTimeout)
	defer cancel()
	creds, err := p.find(ctx)
	if err != nil {
		return creds, credentialsFailure(err)
	}
	lifetime := time.Minute
	if creds.CanExpire {
		lifetime = time.Until(creds.Expires) / 2
	}
	creds.CanExpire = true
	creds.Expires = time.Now().Add(lifetime)
	return creds, nil
}

func (p provider) find(ctx context.Context) (none aws.Credentials, err error) {
	env, err := config.NewEnvConfig()
	switch {
	case err != nil:
		return none, err
	case p.instanceRole:
	case env.Credentials.HasKeys():
		return env.Credentials, nil
	case os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SECRET_ACCESS_KEY") != "":
		return none, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set")
	}
	profile, err := loadProfile(env)
	if err = cmp.Or(err, profile.missing); err != nil {
		return none, err
	}
	cfg, err := config.LoadDefaultConfig(ctx, p.options(profile)...)
	if err != nil {
		return none, err
	}
	if p.instanceRole && !startsAtRole(cfg.Credentials) {
		return none, &remote.Failure{
			Cause:  remote.Credentials,
			Reason: "--instance-role is given, but the AWS variables or the AWS profile " + profile.Profile + " have other credentials",
			Remedy: "remove either these credentials or --instance-role",
		}
	}
	creds, err := cfg.Credentials.Retrieve(ctx)
	if errors.Is(err, errNoCredentials) {
		return none, cmp.Or(profile.credentialsFile.unread, errNoCredentials)
	}
	return creds, err
}

func (p provider) options(profile profile) []func(*config.LoadOptions) error {
	client := awshttp.NewBuildableClient().WithTimeout(remote.ConnectTimeout).WithTransportOptions(func(t *http.Transport) {
		t.DialContext = p.transport.DialContext
		t.DialTLSContext = p.transport.DialTLSContext
		t.DisableKeepAlives = true
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			if r.URL.Scheme == "http" || p.transport.Proxy == nil { // a metadata service is local
				return nil, nil
			}
			return p.transport.Proxy(r)
		}
	})
	return []func(*config.LoadOptions) error{
		config.WithSharedConfigFiles([]string{profile.configFile.path}),
		config.WithSharedCredentialsFiles([]string{profile.credentialsFile.path}),
		config.WithRegion(p.region),
		config.WithHTTPClient(client),
		config.WithLogger(logging.Nop{}),
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // the mode "auto" asks the metadata service
		config.WithEC2RoleCredentialOptions(func(o *ec2rolecreds.Options) {
			if !p.instanceRole {
				o.Client = noMetadata{}
			}
		}),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) {
			o.HTTPClient = noMetadata{}
			if p.instanceRole {
				o.HTTPClient = client
			}
		}),
	}
}

// noMetadata replaces the clients for the metadata services of an instance and of a container.
type noMetadata struct{}

func (noMetadata) Do(*http.Request) (*http.Response, error) { return nil, errNoCredentials }

func (noMetadata) GetMetadata(context.Context, *imds.GetMetadataInput, ...func(*imds.Options)) (*imds.GetMetadataOutput, error) {
	return nil, errNoCredentials
}

// startsAtRole reports whether credentials come from the role of the instance, container or pod, or from a role that
// is assumed with them.
func startsAtRole(p aws.CredentialsProvider) bool {
	chain, ok := p.(aws.CredentialProviderSource)
	return ok && slices.ContainsFunc(chain.ProviderSources(), func(s aws.CredentialSource) bool {
		return s == aws.CredentialSourceIMDS || s == aws.CredentialSourceHTTP || s == aws.CredentialSourceEnvVarsSTSWebIDToken
	})
}

// credentialsFailure describes an error without the output of a credential_process, which may be a secret, and without
// the ID of a request, so that the text stays the same while the problem lasts.
func credentialsFailure(err error) *remote.Failure {
	if f, ok := errors.AsType[*remote.Failure](err); ok {
		return f
	}
	f := &remote.Failure{Cause: remote.Credentials, Remedy: remedyCredentials}
	why := err.Error()
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		why = "the credential_process did not start, or printed no JSON object with Version 1, AccessKeyId and SecretAccessKey"
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			why = "the credential_process failed: " + exit.Error()
		}
		f.Remedy = "run the command with `sh -c` as the user of `each` or `fetch` to see its output"
	}
	if _, ok := errors.AsType[*aws.RequestCanceledError](err); ok {
		why = "their source did not respond in time"
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		why = fmt.Sprintf("their issuer responds with %.60s: %.400s", api.ErrorCode(), api.ErrorMessage())
		f.Remedy = "check the role and its trust policy, or log in again with the AWS CLI"
	}
	f.Reason = "cannot get S3 credentials: " + why
	return f
}
