package s3

import (
	"errors"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/each/remote"
)

const remedyCredentials = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for `each`, correct its AWS credentials file, or use --instance-role"

// provider implements credentials.Provider. Unlike the library's chain, it reports why it found no
// credentials instead of sending anonymous requests. The library serializes the calls.
type provider struct {
	instanceRole bool
	transport    *http.Transport
	refreshAt    time.Time
}

func (p *provider) IsExpired() bool { return !time.Now().Before(p.refreshAt) }

func (p *provider) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext reads the credentials. Those without an expiry are read again after a
// minute, so a rotated file takes effect without a restart.
func (p *provider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.find(cc)
	if err != nil {
		return v, &each.Failure{Cause: each.Credentials, Reason: "cannot get S3 credentials: " + err.Error(), Remedy: remedyCredentials}
	}
	lifetime := time.Minute
	if !v.Expiration.IsZero() {
		lifetime = time.Until(v.Expiration) / 2
	}
	p.refreshAt = time.Now().Add(lifetime)
	return v, nil
}

func (p *provider) find(cc *credentials.CredContext) (v credentials.Value, err error) {
	if p.instanceRole {
		return p.role().RetrieveWithCredContext(cc)
	}
	if v, err = (&credentials.EnvAWS{}).RetrieveWithCredContext(cc); err != nil || !v.SignerType.IsAnonymous() {
		return v, err
	}
	// The library's error for a malformed file quotes the line, which may be a secret.
	if _, err := loadINI("AWS_SHARED_CREDENTIALS_FILE", "credentials"); err != nil {
		return v, err
	}
	if _, err := readProfile(); err != nil {
		return v, err
	}
	v, err = (&credentials.FileAWSCredentials{}).RetrieveWithCredContext(cc)
	if errors.Is(err, fs.ErrNotExist) || err == nil && v.AccessKeyID == "" {
		err = errors.New("neither the AWS variables nor the AWS profile have an access key")
	}
	return v, err
}

// role returns the provider for the role of a pod, a container or an EC2 instance.
func (p *provider) role() *credentials.IAM {
	transport := p.transport.Clone()
	transport.DisableKeepAlives = true
	transport.Proxy = func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme == "http" { // a metadata service is local
			return nil, nil
		}
		return http.ProxyFromEnvironment(r)
	}
	role := &credentials.IAM{Client: &http.Client{Transport: transport, Timeout: remote.ConnectTimeout}}
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		role.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") == "" && os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") == "":
		role.Endpoint = os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
	}
	return role
}
