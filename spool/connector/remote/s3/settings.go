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
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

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

// splitURL returns the bucket and the prefix, which is empty or ends in a slash.
func splitURL(text string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(text, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(bucket, ":@") || s3utils.CheckValidBucketName(bucket) != nil {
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
	endpoint   endpoint // without the bucket
	region     string
	caBundle   string
	prefersMD5 bool
}

func resolve(cfg Config) (s settings, err error) {
	p, err := readProfile()
	if err != nil {
		return s, err
	}
	var errs []error
	// choice returns the value of a variable or else of a setting, which must be one of the allowed ones.
	choice := func(allowed []string, variable string, names ...string) string {
		source := variable
		value := os.Getenv(variable)
		for _, name := range names {
			if value == "" {
				source = fmt.Sprintf("%s in the AWS profile %s", name, p.name)
				value = p.settings[name]
			}
		}
		if value = strings.ToLower(value); value != "" && !slices.Contains(allowed, value) {
			errs = append(errs, fmt.Errorf("%s must be %s", source, strings.Join(allowed, " or ")))
		}
		return value
	}
	isTrue := func(variable string, names ...string) bool {
		return choice([]string{"true", "false"}, variable, names...) == "true"
	}
	s.region = cmp.Or(cfg.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), p.settings["region"])
	s.caBundle = cmp.Or(os.Getenv("AWS_CA_BUNDLE"), p.settings["ca_bundle"])
	s.prefersMD5 = choice([]string{"when_supported", "when_required"},
		"AWS_REQUEST_CHECKSUM_CALCULATION", "request_checksum_calculation") == "when_required"
	s.endpoint = endpoint{
		style:      choice([]string{"auto", "path", "virtual"}, "", "s3.addressing_style"),
		dualStack:  isTrue("AWS_USE_DUALSTACK_ENDPOINT", "s3.use_dualstack_endpoint", "use_dualstack_endpoint"),
		fips:       isTrue("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint"),
		accelerate: isTrue("", "s3.use_accelerate_endpoint"),
	}
	choice([]string{"s3v4", "v4"}, "", "s3.signature_version")
	if s.endpoint.fips && s.endpoint.accelerate {
		errs = append(errs, errors.New("use_accelerate_endpoint cannot be combined with a FIPS endpoint"))
	}
	ignoresConfigured := isTrue("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls")
	address, err := p.endpointURL(cfg.Endpoint)
	switch {
	case err != nil:
	case address == "":
		if err = p.checkAmazonIsMeant(s.region); err != nil {
			err = fmt.Errorf("%w, so it is unclear whether the files belong in Amazon S3: correct that, or give --endpoint", err)
		}
	case ignoresConfigured && cfg.Endpoint == "":
		err = errors.New("an S3 endpoint is configured together with ignore_configured_endpoint_urls: choose the store with --endpoint")
	default:
		s.endpoint.configured, err = parseEndpoint(address)
	}
	return s, cmp.Or(errors.Join(errs...), err)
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

// endpointURL returns the configured endpoint, or "".
func (p profile) endpointURL(flag string) (string, error) {
	if address := cmp.Or(flag, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); address != "" {
		return address, nil
	}
	name, services := p.services()
	if name != "" && services == nil {
		return "", fmt.Errorf("the AWS profile %s refers to [services %s], which %s does not have: add that section, or give --endpoint", p.name, name, p.config.path)
	}
	return cmp.Or(services["s3.endpoint_url"], p.settings["s3.endpoint_url"],
		p.settings["s3api.endpoint_url"], p.settings["endpoint_url"]), nil
}

// services returns the section to which the profile refers for its endpoints.
func (p profile) services() (name string, s section) {
	name = p.settings["services"]
	return name, p.config.sections["services "+name]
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
