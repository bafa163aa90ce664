package s3

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"gopkg.in/ini.v1"

	"github.com/bucket-relay/bucket-relay/spool/each/remote"
)

// Config selects a bucket. Empty fields default to the standard AWS variables and then to the profile
// in the AWS configuration file.
type Config struct {
	// URL is s3://BUCKET or s3://BUCKET/PREFIX. The prefix is a directory, with or without a final slash.
	URL string
	// Endpoint is the http or https URL of the store. The last default is Amazon S3.
	Endpoint string
	// Region is the region of the bucket. Without any value, the store is asked for it.
	Region string
	// Overwrite replaces an object of the same name. It is for stores without conditional writes.
	Overwrite bool
	// InstanceRole takes the credentials from the role of the instance, container or pod. Without it, no
	// metadata service is contacted.
	InstanceRole bool
}

// splitURL returns the bucket and the prefix, which is empty or ends in a slash.
func splitURL(text string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(text, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(bucket, ":@") || s3utils.CheckValidBucketName(bucket) != nil {
		return "", "", errors.New("--to has no valid bucket name: use s3://BUCKET/PREFIX, and give the server with --endpoint")
	}
	if prefix = strings.TrimSuffix(prefix, "/"); prefix == "" {
		return bucket, "", nil
	}
	if !fs.ValidPath(prefix) || prefix == "." {
		return "", "", errors.New(`the prefix in --to must not have an empty, "." or ".." component`)
	}
	return bucket, prefix + "/", nil
}

// settings are the values that the flags, the variables and the profile yield together.
type settings struct {
	endpoint *url.URL
	region   string
	caBundle string
}

func resolve(cfg Config) (s settings, err error) {
	profile, err := readProfile()
	if err != nil {
		return s, err
	}
	s.region = cmp.Or(cfg.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile["region"])
	s.caBundle = cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile["ca_bundle"])
	endpoint := cmp.Or(cfg.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	if endpoint == "" && profile["services"] != "" { // ignoring it could send files to the wrong store
		return s, errors.New("the AWS profile has a `services` section, which bucket-relay does not read: give --endpoint")
	}
	u, err := url.Parse(cmp.Or(endpoint, profile["endpoint_url"], "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return s, errors.New("the S3 endpoint must be a URL such as https://s3.example.com, without a user or a path")
	}
	s.endpoint = u
	return s, nil
}

// readProfile returns the settings of the selected profile in the AWS configuration file.
func readProfile() (map[string]string, error) {
	file, err := loadINI("AWS_CONFIG_FILE", "config")
	if err != nil {
		return nil, err
	}
	name := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	if name != "default" || file.HasSection("profile default") {
		name = "profile " + name
	}
	return file.Section(name).KeysHash(), nil
}

// loadINI reads the file that a variable names, or else the one in ~/.aws. A missing file is empty.
// The error never quotes the file, which may hold secrets.
func loadINI(variable, name string) (*ini.File, error) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", name)
	}
	text, err := os.ReadFile(path)
	// A service may be unable to enter its home directory.
	if err != nil && !errors.Is(err, fs.ErrNotExist) && (os.Getenv(variable) != "" || !errors.Is(err, fs.ErrPermission)) {
		return nil, err
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, text)
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid INI file", path)
	}
	return file, nil
}

// newTransport returns a transport that honors the proxy variables.
func newTransport(caBundle string) (*http.Transport, error) {
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: remote.Dial, TLSHandshakeTimeout: remote.ConnectTimeout,
		MaxIdleConnsPerHost: 1000, IdleConnTimeout: time.Minute, DisableCompression: true,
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
