package s3

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// defaultRegion signs the requests until the store names another region.
const defaultRegion = "us-east-1"

// globalHost is the endpoint of Amazon S3 that belongs to no region.
const globalHost = "s3.amazonaws.com"

// endpoint decides to which host the requests for a bucket go.
type endpoint struct {
	configured *url.URL // nil selects Amazon S3 in the bucket's region
	bucket     string
	style      string // "path", "virtual", or "" to choose by the host

	dualStack, fips, accelerate bool
}

// route is the host of a store, without the bucket, and the region for the signature.
type route struct{ host, region string }

var (
	regionName = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
		return regexp.MustCompile(`^[\w-]{1,63}$`)
	})
	// amazonRegion has the patterns of all partitions of AWS.
	amazonRegion = regexp.MustCompile(`^(?:[a-z]{2}|us-gov|eusc-[a-z]+|[a-z]{2}-iso[a-z]?)-(?:central|(?:north|south)?(?:east|west)?)-[1-9]\d?$`)
	// regionalHost matches the ordinary endpoints of Amazon S3, which have a dual-stack equivalent.
	regionalHost = regexp.MustCompile(`^(s3|s3-fips)\.([a-z0-9-]+\.amazonaws\.com(?:\.cn)?)$`)
	// directoryBucket matches the name of a bucket of S3 Express One Zone, and captures its zone.
	directoryBucket = regexp.MustCompile(`.--([a-z0-9]+(?:-[a-z0-9]+)*-az\d+)--x-s3$`)
)

// validRegion returns "" for a name that is not safe to use in a host name.
func validRegion(name string) string {
	if name = strings.TrimSpace(name); regionName().MatchString(name) {
		return name
	}
	return ""
}

// start returns the first route. The region may be empty.
func (e endpoint) start(region string) route {
	if e.configured == nil {
		region = cmp.Or(region, defaultRegion)
		return route{e.amazonHost(region), region}
	}
	if inHost := s3utils.GetRegionFromURL(*e.configured); region == "" && amazonRegion.MatchString(inHost) {
		region = inHost
	}
	region = cmp.Or(region, defaultRegion)
	host := e.configured.Host
	switch {
	case s3utils.IsAmazonExpressRegionalEndpoint(*e.configured): // it serves no objects
		host = e.amazonHost(region)
	case e.dualStack && host == globalHost:
		host = e.amazonHost(region)
	case e.dualStack:
		host = regionalHost.ReplaceAllString(host, "$1.dualstack.$2")
	}
	return route{host, region}
}

// redirect returns the route for the region that an error names, or from if no other route can help. A
// configured host stays, unless it is Amazon's global endpoint and refers to a regional one.
func (e endpoint) redirect(from route, err *responseError) route {
	switch {
	case err.region == "":
		return from
	case e.configured == nil, e.configured.Host == globalHost && (err.isRedirect() || from.host != globalHost):
		if !amazonRegion.MatchString(err.region) {
			return from
		}
		return route{e.amazonHost(err.region), err.region}
	}
	return route{from.host, err.region}
}

// amazonHost returns the endpoint of Amazon S3 for a region.
func (e endpoint) amazonHost(region string) string {
	service := "s3"
	location := "." + region
	if e.fips {
		service = "s3-fips"
	}
	if zone := directoryBucket.FindStringSubmatch(e.bucket); zone != nil {
		service = strings.Replace(service, "s3", "s3express", 1) + "-" + zone[1]
	} else if e.accelerate {
		service = "s3-accelerate"
		location = ""
	}
	if e.dualStack {
		service += ".dualstack"
	}
	return service + location + "." + amazonDomain(region)
}

func amazonDomain(region string) string {
	for prefix, domain := range map[string]string{
		"cn-":      "amazonaws.com.cn",
		"eusc-":    "amazonaws.eu",
		"us-iso-":  "c2s.ic.gov",
		"us-isob-": "sc2s.sgov.gov",
		"eu-isoe-": "cloud.adc-e.uk",
		"us-isof-": "csp.hci.ic.gov",
	} {
		if strings.HasPrefix(region, prefix) {
			return domain
		}
	}
	return "amazonaws.com"
}

// url returns the address of an object, or of the bucket if key is empty.
func (e endpoint) url(to route, key string) *url.URL {
	u := &url.URL{Scheme: "https", Host: to.host, Path: "/" + e.bucket + "/" + key}
	if e.configured != nil {
		u.Scheme = e.configured.Scheme
	}
	if e.isVirtualHosted(u) {
		u.Host = e.bucket + "." + to.host
		u.Path = "/" + key
	}
	return u
}

// isVirtualHosted reports whether the bucket belongs in the host name instead of the path.
func (e endpoint) isVirtualHosted(u *url.URL) bool {
	switch {
	case e.style == "path", s3utils.IsValidIP(u.Hostname()), s3utils.CheckValidBucketNameStrict(e.bucket) != nil:
		return false
	case e.style == "virtual":
		return true
	case e.configured == nil:
		return !strings.Contains(e.bucket, ".") // the certificate covers only one label
	}
	return s3utils.IsVirtualHostSupported(*u, e.bucket)
}

// service returns the name of the service for the signature.
func (r route) service() string {
	switch {
	case strings.HasPrefix(r.host, "s3express-"):
		return signer.ServiceTypeS3Express
	case strings.Contains(r.host, ".s3-outposts."):
		return signer.ServiceTypeS3Outposts
	}
	return signer.ServiceTypeS3
}
