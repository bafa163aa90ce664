package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// section has the settings of a section of an AWS file by their names in lower case. A setting that is
// nested under s3 is called "s3.NAME".
type section map[string]string

// awsFile is the configuration file or the credentials file of the AWS CLI.
type awsFile struct {
	path     string
	sections map[string]section
	// unread says why a file that the operator has provided could not be read. It is nil for a default
	// file that does not exist.
	unread error
}

// profile is the selected profile of the AWS CLI.
type profile struct {
	name                string
	config, credentials awsFile
	settings            section // from both files; the credentials file takes precedence
	exists              bool
}

// readProfile reads both AWS files. No error quotes a value, which may be a secret.
func readProfile() (p profile, err error) {
	p.name = cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
	p.config, err = readAWSFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return p, err
	}
	p.credentials, err = readAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return p, err
	}
	layers := []section{p.config.sections["profile "+p.name], p.credentials.sections[p.name]}
	if p.name == "default" {
		layers = append([]section{p.config.sections["default"]}, layers...)
	}
	p.settings = section{}
	for _, s := range layers {
		maps.Copy(p.settings, s)
		p.exists = p.exists || s != nil
	}
	return p, nil
}

// readAWSFile reads the file that a variable names, or else the one in ~/.aws. A missing file is empty.
func readAWSFile(variable, name string) (f awsFile, err error) {
	f.path = cmp.Or(os.Getenv(variable), "~/.aws/"+name)
	if rest, ok := strings.CutPrefix(f.path, "~/"); ok {
		home, err := os.UserHomeDir()
		if err != nil && os.Getenv(variable) == "" {
			return f, nil
		}
		if err == nil {
			f.path = filepath.Join(home, rest)
		}
	}
	text, err := os.ReadFile(f.path)
	switch {
	case err == nil:
		f.sections, err = parseINI(string(text))
		if err != nil {
			err = fmt.Errorf("%s is not a valid INI file: %w", f.path, err)
		}
	case os.Getenv(variable) != "" && errors.Is(err, fs.ErrNotExist):
		f.unread = fmt.Errorf("%s names %s, which does not exist", variable, f.path)
		err = nil
	case os.Getenv(variable) == "" && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)):
		// A service may be unable to enter its home directory.
		if _, statErr := os.Stat(f.path); statErr == nil {
			f.unread = fmt.Errorf("this user may not read %s", f.path)
		}
		err = nil
	}
	return f, err
}

var (
	sectionLine   = regexp.MustCompile(`^\[([^\]]+)\]`)
	settingLine   = regexp.MustCompile(`^([^=:]+?)\s*[=:]\s*(.*)$`)
	inlineComment = regexp.MustCompile(`\s[#;].*`)
)

// parseINI reads the dialect of Python's configparser, which the AWS CLI uses. Indented lines after a
// setting without a value are nested settings. Every section inherits from [DEFAULT].
func parseINI(text string) (map[string]section, error) {
	sections := map[string]section{}
	var current section
	parent, parentIndent := "", 0
	for i, raw := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line := strings.TrimSpace(raw)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if header := sectionLine.FindStringSubmatch(line); header != nil {
			name := sectionName(header[1])
			if sections[name] == nil {
				sections[name] = section{}
			}
			current = sections[name]
			parent = ""
			continue
		}
		setting := settingLine.FindStringSubmatch(line)
		if setting == nil || current == nil {
			return nil, fmt.Errorf("line %d is neither a [section] nor a setting in a section", i+1)
		}
		name := strings.ToLower(setting[1])
		indent := strings.Index(raw, line)
		if parent != "" && indent > parentIndent {
			delete(current, parent)
			name = parent + "." + name
		} else {
			parent = ""
			parentIndent = indent
			if setting[2] == "" {
				parent = name
			}
		}
		current[name] = settingValue(name, setting[2])
	}
	for _, s := range sections {
		for name, value := range sections["DEFAULT"] {
			if _, ok := s[name]; !ok {
				s[name] = value
			}
		}
	}
	return sections, nil
}

// sectionName removes the quotes and extra spaces from a name such as `profile "my store"`.
func sectionName(header string) string {
	if words, ok := splitWords(header, false); ok {
		return strings.Join(words, " ")
	}
	return header
}

// settingValue removes surrounding quotes and a comment that follows a space, as the AWS SDKs do. A
// command line stays as it is.
func settingValue(name, text string) string {
	if name == "credential_process" {
		return text
	}
	text = strings.TrimSpace(inlineComment.ReplaceAllString(text, ""))
	if n := len(text); n >= 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return text[1 : n-1]
	}
	return text
}

// splitWords splits a command line as the AWS CLI does. It returns false if a quote is not closed. On
// Windows, single quotes are ordinary characters and a backslash escapes only a double quote.
func splitWords(line string, windows bool) (words []string, ok bool) {
	var word []byte
	var quote byte
	inWord := false
	for i := 0; i < len(line); i++ {
		c := line[i]
		next := line[i+1 : min(i+2, len(line))]
		isQuote := c == '"' || (c == '\'' && !windows)
		switch {
		case c == '\\' && isEscapable(next, quote, windows):
			i++
			word = append(word, line[i])
			inWord = true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && isQuote:
			quote = c
			inWord = true
		case quote == 0 && (c == ' ' || c == '\t'):
			if inWord {
				words = append(words, string(word))
			}
			word = nil
			inWord = false
		default:
			word = append(word, c)
			inWord = true
		}
	}
	if inWord {
		words = append(words, string(word))
	}
	return words, quote == 0
}

// isEscapable reports whether a backslash escapes the next character, which is "" at the end of the line. quote is the
// open quote, or 0.
func isEscapable(next string, quote byte, windows bool) bool {
	switch {
	case quote == '\'':
		return false
	case windows:
		return next == `"`
	case quote == '"':
		return next == `"` || next == `\`
	}
	return next != ""
}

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
