package s3

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
)

// defaultRegion signs the requests until the store names another region.
const defaultRegion = "us-east-1"

// globalHost is the endpoint of Amazon S3 that belongs to no region.
const globalHost = "s3.amazonaws.com"

// endpoint has the settings from which the SDK derives the host of a request.
type endpoint struct {
	configured *url.URL // nil selects Amazon S3 in the bucket's region
	style      string   // "path" or "virtual"; otherwise the host decides

	// These apply only without a configured endpoint.
	dualStack aws.DualStackEndpointState
	fips      aws.FIPSEndpointState
}

// route is the address of a store, and the region for the signature.
type route struct {
	base   *url.URL // nil selects Amazon S3 in the region
	region string
}

// regionPattern matches the regions of all partitions of AWS.
const regionPattern = `(?:[a-z]{2}|us-gov|eusc-[a-z]+|[a-z]{2}-iso[a-z]?)-(?:central|(?:north|south)?(?:east|west)?)-[1-9]\d?`

var (
	regionName   = regexp.MustCompile(`^[\w-]+$`)
	amazonRegion = regexp.MustCompile(`^` + regionPattern + `$`)
	regionInHost = regexp.MustCompile(`[.-](` + regionPattern + `)\.`)
	amazonHost   = regexp.MustCompile(
		`^((s3.*|(bucket|accesspoint)\.vpce-.*\.s3\..+\.vpce)\.amazonaws\.com|s3\.(dualstack\.)?cn.*\.amazonaws\.com\.cn)$`)
)

// isAmazonHost reports whether a host is an endpoint of Amazon S3, and not a load balancer or an Outpost. The
// records of `fetch` are stored under a name that depends on the result, so it must not change for any host.
func isAmazonHost(host string) bool {
	return amazonHost.MatchString(host) && !strings.Contains(host, "elb") && !strings.Contains(host, ".s3-outposts.")
}

// validRegion returns "" for a name that is not safe to use in a host name.
func validRegion(name string) string {
	if name = strings.TrimSpace(name); len(name) <= 63 && regionName.MatchString(name) {
		return name
	}
	return ""
}

// start returns the first route. The region may be empty.
func (e endpoint) start(region string) route {
	if e.configured != nil && isAmazonHost(e.configured.Hostname()) {
		if match := regionInHost.FindStringSubmatch(e.configured.Host); match != nil {
			region = cmp.Or(region, match[1])
		}
	}
	return route{e.configured, cmp.Or(region, defaultRegion)}
}

// configure makes a call of the SDK use a route.
func (e endpoint) configure(o *awss3.Options, to route) {
	o.Region = to.region
	o.UsePathStyle = e.style == "path"
	if to.base == nil {
		o.EndpointOptions.UseDualStackEndpoint = e.dualStack
		o.EndpointOptions.UseFIPSEndpoint = e.fips
		return
	}
	o.BaseEndpoint = new(to.base.Scheme + "://" + to.base.Host)
	host := to.base.Hostname()
	hasBucketHosts := isAmazonHost(host) || host == "storage.googleapis.com" || strings.HasSuffix(host, "aliyuncs.com")
	if e.style != "virtual" && !hasBucketHosts {
		o.UsePathStyle = true
	}
}

// redirect returns the route for the region that an error names, or r if no other route can help. A
// configured host stays, unless it is Amazon's global endpoint and refers to a regional one.
func (r route) redirect(err *responseError) route {
	switch {
	case err.region == "":
		return r
	case r.base == nil, r.base.Host == globalHost && err.isRedirect():
		if !amazonRegion.MatchString(err.region) {
			return r
		}
		return route{nil, err.region}
	}
	return route{r.base, err.region}
}
