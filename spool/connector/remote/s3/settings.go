package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Config selects a bucket. Empty fields default to the standard AWS variables and then to the profile
// in the AWS files.
type Config struct {
	// URL is s3://BUCKET or s3://BUCKET/PREFIX. The prefix is a directory, with or without a final slash.
	URL string
	// Endpoint is the http or https URL of the store. The last default is Amazon S3.
	Endpoint string
	// Region is the region of the bucket. If the store names another region, that one is used.
	Region string
	// Overwrite replaces an object of the same name. It is for stores without conditional writes.
	Overwrite bool
	// InstanceRole takes the credentials from the role of the instance, container or pod. Without it, no
	// metadata service is contacted.
	InstanceRole bool
	// Encryption is AES256, aws:kms or aws:kms:dsse. If it is empty, the bucket's default applies.
	Encryption string
	// KMSKey is the ID, alias or ARN of a KMS key. It makes aws:kms the default of Encryption.
	KMSKey string
	// StorageClass is passed to the store as it is.
	StorageClass string
	// Headers are further request headers in the form "Name: value".
	Headers []string
	// ProbeName is the name of the object below the prefix with which Check tests the store. It must
	// contain "bucket-relay-probe", because Check replaces and deletes the object.
	ProbeName string
	// IgnoreETag keeps a Source from comparing content with an ETag. It is for stores whose ETags look
	// like an MD5 but are none.
	IgnoreETag bool
	// ProgressTimeout is how long a request may send and receive nothing but keep-alives. The default is 15 minutes.
	ProgressTimeout time.Duration
}

var bucketName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]+[A-Za-z0-9]$`)

// splitURL returns the bucket and the prefix, which is empty or ends in a slash.
func splitURL(text string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(text, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || len(bucket) > 63 || !bucketName.MatchString(bucket) {
		return "", "", errors.New("the URL has no valid bucket name: use s3://BUCKET/PREFIX, and give the server with --endpoint")
	}
	if prefix = strings.TrimSuffix(prefix, "/"); prefix == "" {
		return bucket, "", nil
	}
	if !fs.ValidPath(prefix) || prefix == "." {
		return "", "", errors.New(`the prefix in the URL must not have an empty, "." or ".." component`)
	}
	return bucket, prefix + "/", nil
}

// settings are the values that the flags, the variables and the profile yield together.
type settings struct {
	endpoint   endpoint
	region     string
	caBundle   string
	prefersMD5 bool
}

// resolve returns the settings. They are also valid with a missingError.
func resolve(cfg Config) (settings, error) {
	env, err := config.NewEnvConfig()
	if err != nil {
		return settings{}, err
	}
	p, err := loadProfile(env)
	if err != nil {
		return settings{}, err
	}
	s := settings{
		region:     cmp.Or(cfg.Region, env.Region, p.Region),
		caBundle:   cmp.Or(env.CustomCABundle, p.CustomCABundle),
		prefersMD5: cmp.Or(env.RequestChecksumCalculation, p.RequestChecksumCalculation) == aws.RequestChecksumCalculationWhenRequired,
		endpoint: endpoint{
			style:     strings.ToLower(p.value("addressing_style")),
			dualStack: cmp.Or(env.UseDualStackEndpoint, p.UseDualStackEndpoint),
			fips:      cmp.Or(env.UseFIPSEndpoint, p.UseFIPSEndpoint),
		},
	}
	if !slices.Contains([]string{"", "auto", "path", "virtual"}, s.endpoint.style) {
		return s, fmt.Errorf("addressing_style in the AWS profile %s must be auto or path or virtual", p.Profile)
	}
	outside := cmp.Or(cfg.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), env.BaseEndpoint)
	address := cmp.Or(outside, p.Services.ServiceValues["s3"]["endpoint_url"], p.BaseEndpoint)
	if outside == "" {
		if err := p.checkNoStoreIsOverlooked(address, s.region); err != nil {
			return s, fmt.Errorf("%w, so it is unclear in which store the files belong: correct that, or give --endpoint", err)
		}
	}
	if address == "" {
		return s, nil
	}
	if cfg.Endpoint == "" && aws.ToBool(cmp.Or(env.IgnoreConfiguredEndpoints, p.IgnoreConfiguredEndpoints)) {
		return s, errors.New("an S3 endpoint is configured together with ignore_configured_endpoint_urls: choose the store with --endpoint")
	}
	s.endpoint.configured, err = parseEndpoint(address)
	return s, err
}

// hasOnlyHost reports whether a URL has a host, but no user, path or query.
func hasOnlyHost(u *url.URL) bool {
	return u.Host != "" && u.User == nil && strings.Trim(u.Path, "/") == "" && u.RawQuery == ""
}

func parseEndpoint(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || !hasOnlyHost(u) {
		return nil, errors.New("the S3 endpoint must be a URL such as https://s3.example.com, without a user or a path")
	}
	// A proxy may remove the default port from the Host header, which is signed.
	u.Host = strings.TrimSuffix(strings.ToLower(u.Host), map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	return u, nil
}

// newTransport returns a transport that honors the proxy variables.
func newTransport(caBundle string) (*http.Transport, error) {
	t := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           remote.Dial,
		TLSHandshakeTimeout:   remote.ConnectTimeout,
		MaxIdleConnsPerHost:   1000,
		IdleConnTimeout:       time.Minute,
		ExpectContinueTimeout: time.Second,
		DisableCompression:    true,
		OnProxyConnectResponse: func(_ context.Context, _ *url.URL, _ *http.Request, r *http.Response) error {
			if r.StatusCode != http.StatusOK {
				return proxyRefusal(r.StatusCode)
			}
			return nil
		},
	}
	if caBundle == "" {
		return t, nil
	}
	text, err := os.ReadFile(caBundle)
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle: %w", err)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("the CA bundle %s has no certificate in PEM format", caBundle)
	}
	return t, nil
}
