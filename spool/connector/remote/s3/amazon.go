package s3

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// knownSetting matches the settings of a profile that this package reads, and the settings of the AWS CLI and
// of common login tools that cannot select a store. It lacks endpoint_url, which gets here only if it
// is empty.
var knownSetting = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
	return regexp.MustCompile(`^(region|services|ca_bundle|output|credential_process|credential_source|source_profile|role_arn|role_session_name|` +
		`external_id|duration_seconds|mfa_serial|web_identity_token_file|login_session|max_attempts|retry_mode|defaults_mode|parameter_validation|tcp_keepalive|` +
		`aws_(access_key_id|secret_access_key|session_token|security_token|account_id)|use_(dualstack|fips)_endpoint|ignore_configured_endpoint_urls|` +
		`request_checksum_calculation|response_checksum_validation|disable_request_compression|request_min_compression_size_bytes|disable_host_prefix_injection|` +
		`account_id_endpoint_mode|endpoint_discovery_enabled|sts_regional_endpoints|auth_scheme_preference|sigv4a_signing_region_set|sdk_ua_app_id|` +
		`toolkit_artifact_guid|\w*(expiration|expires|expiry)|(cli|csm|sso|granted|x|metadata_service|ec2_metadata)_\w+|` +
		`s3[._](addressing_style|signature_version|use_(accelerate|dualstack)_endpoint|use_arn_region|us_east_1_regional_endpoint|payload_signing_enabled|` +
		`(s3_)?disable_\w+|max_(concurrent_requests|queue_size|bandwidth)|multipart_(threshold|chunksize)|preferred_transfer_client|target_bandwidth|io_chunksize|` +
		`should_stream|disk_throughput|direct_io))$`)
})

// checkAmazonIsMeant returns an error if anything suggests that the operator has tried to select
// another store. It applies when no endpoint is configured.
func (p profile) checkAmazonIsMeant(region string) error {
	for _, variable := range []string{"AWS_ENDPOINT", "AWS_S3_ENDPOINT", "AWS_S3_ENDPOINT_URL", "S3_ENDPOINT", "S3_ENDPOINT_URL"} {
		if os.Getenv(variable) != "" {
			return fmt.Errorf("%s is set, but the standard variable is AWS_ENDPOINT_URL", variable)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.settings)) {
		if !knownSetting().MatchString(name) && !isForAnotherService(name) && name+p.settings[name] != "s3" {
			return fmt.Errorf("the setting %.60q in the AWS profile %s is unknown or empty", name, p.name)
		}
	}
	servicesName, services := p.services()
	for _, name := range slices.Sorted(maps.Keys(services)) {
		if !isForAnotherService(name) {
			return fmt.Errorf("[services %s] has %.60q instead of a line `s3 =` and an indented endpoint_url", servicesName, name)
		}
	}
	if err := p.checkUnusedSections(); err != nil {
		return err
	}
	if region != "" && !amazonRegion.MatchString(region) {
		return fmt.Errorf("%.60q is not a region of Amazon S3", region)
	}
	if p.config.unread != nil {
		return missingError{p.config.unread}
	}
	if !p.exists && p.name != "default" {
		return missingError{p.notFound()}
	}
	return nil
}

// missingError is a file or a profile that may appear after the start, as a mounted secret does. It
// holds all files instead of preventing the start.
type missingError struct{ error }

// confirmAmazon reads the settings again, and fails unless they still select Amazon S3 by default.
func confirmAmazon(cfg Config) error {
	s, err := resolve(cfg)
	switch {
	case err != nil:
		return &remote.Failure{Cause: remote.Missing, Reason: err.Error(), Remedy: "check the AWS variables and files of `each` or `fetch`"}
	case s.endpoint.configured != nil:
		return &remote.Failure{
			Cause:  remote.Missing,
			Reason: "the AWS profile now selects " + s.endpoint.configured.Host + ", but it selected Amazon S3 at the start",
			Remedy: "restart `each` or `fetch`",
		}
	}
	return nil
}

// checkUnusedSections finds an endpoint in a section that has the profile's name in the wrong form, or
// to which no profile refers.
func (p profile) checkUnusedSections() error {
	for _, c := range []struct {
		file  awsFile
		right string
	}{{p.config, "profile " + p.name}, {p.credentials, p.name}} {
		for name, s := range c.file.sections {
			if s["endpoint_url"]+s["s3.endpoint_url"]+s["services"] == "" {
				continue
			}
			isProfile := strings.EqualFold(strings.TrimPrefix(strings.ToLower(name), "profile "), p.name)
			if isProfile && name != c.right && name != "default" {
				return fmt.Errorf("the section [%s] in %s is ignored unless it is called [%s]", name, c.file.path, c.right)
			}
			if services, ok := strings.CutPrefix(name, "services "); ok && !p.refersTo(services) {
				return fmt.Errorf("%s has [%s], but no profile has `services = %s`", c.file.path, name, services)
			}
		}
	}
	return nil
}

// refersTo reports whether any profile uses a services section.
func (p profile) refersTo(services string) bool {
	all := slices.AppendSeq(slices.Collect(maps.Values(p.config.sections)), maps.Values(p.credentials.sections))
	return slices.ContainsFunc(all, func(s section) bool { return s["services"] == services })
}

func (p profile) notFound() error {
	return fmt.Errorf("the AWS profile %s is neither in %s nor in %s", p.name, p.config.path, p.credentials.path)
}

// isForAnotherService reports whether a setting is nested under a service other than S3.
func isForAnotherService(name string) bool {
	service, _, isNested := strings.Cut(name, ".")
	if strings.HasPrefix(service, "s3") {
		return service == "s3_control"
	}
	return isNested && service != "endpoint_url" && !knownSetting().MatchString(service)
}
