package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// awsFile is the configuration file or the credentials file of the AWS CLI.
type awsFile struct {
	path, text string
	// unread says why a file that the operator has provided could not be read, which the SDK does not report.
	unread error
}

// readAWSFile reads the file that a variable names, or else the default one.
func readAWSFile(variable, defaultPath string) awsFile {
	f := awsFile{path: cmp.Or(os.Getenv(variable), defaultPath)}
	if rest, ok := strings.CutPrefix(f.path, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			f.path = filepath.Join(home, rest)
		}
	}
	text, err := os.ReadFile(f.path)
	f.text = string(text)
	_, statErr := os.Stat(f.path) // a service may be unable to enter its home directory
	switch isNamed := os.Getenv(variable) != ""; {
	case isNamed && errors.Is(err, fs.ErrNotExist):
		f.unread = fmt.Errorf("%s names %s, which does not exist", variable, f.path)
	case isNamed, statErr == nil:
		f.unread = err
	}
	return f
}

// profile is the selected profile of the AWS CLI.
type profile struct {
	config.SharedConfig
	configFile, credentialsFile awsFile
	missing                     error // set if the variables name a profile that neither file has
}

func loadProfile(env config.EnvConfig) (p profile, err error) {
	name := cmp.Or(env.SharedConfigProfile, config.DefaultSharedConfigProfile)
	p.configFile = readAWSFile("AWS_CONFIG_FILE", config.DefaultSharedConfigFilename())
	p.credentialsFile = readAWSFile("AWS_SHARED_CREDENTIALS_FILE", config.DefaultSharedCredentialsFilename())
	p.SharedConfig, err = config.LoadSharedConfigProfile(context.Background(), name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{p.configFile.path}
		o.CredentialsFiles = []string{p.credentialsFile.path}
	})
	p.Profile = name
	absent, isAbsent := errors.AsType[config.SharedConfigProfileNotExistError](err)
	switch {
	case err == nil:
	case !isAbsent || absent.Profile != name:
		return p, fmt.Errorf("the AWS profile %s is invalid: %s", name, strings.Join(strings.Fields(err.Error()), " "))
	case name != config.DefaultSharedConfigProfile:
		p.missing = fmt.Errorf("the AWS profile %s is neither in %s nor in %s", name, p.configFile.path, p.credentialsFile.path)
	}
	return p, nil
}

var (
	sectionLine = regexp.MustCompile(`^\W*?\[\s*(?i:profile\s+)?"?(.*?)"?\s*\]`)
	settingLine = regexp.MustCompile(`^\s*([\w.-]+)\s*[=:]\s*["']?([^\s"']*)`)
	// endpointName matches endpoint_url and its misspellings, but no setting such as use_fips_endpoint.
	endpointName = regexp.MustCompile(`^((aws|s3)[._-]?)*end[_-]?point([._-]?ur[il])?s?$`)
)

// lines yields the name and the value of each line that seems to be meant for the profile, whether or not the SDK
// reads it.
func (p profile) lines(yield func(name, value string) bool) {
	for _, f := range []awsFile{p.configFile, p.credentialsFile} {
		isMeant := true
		for line := range strings.Lines(f.text) {
			if section := sectionLine.FindStringSubmatch(line); section != nil && !strings.ContainsAny(section[0], "#;") {
				isMeant = strings.EqualFold(section[1], p.Profile) || section[1] == "DEFAULT" || p.isUnusedServices(section[1])
			}
			if setting := settingLine.FindStringSubmatch(line); isMeant && setting != nil && !yield(strings.ToLower(setting[1]), setting[2]) {
				return
			}
		}
	}
}

// isUnusedServices reports whether a section is a [services NAME] to which no profile refers.
func (p profile) isUnusedServices(section string) bool {
	name, isServices := strings.CutPrefix(section, "services ")
	if !isServices {
		return false
	}
	for line := range strings.Lines(p.configFile.text) {
		setting := settingLine.FindStringSubmatch(line)
		if setting != nil && strings.EqualFold(setting[1], "services") && setting[2] == strings.TrimSpace(name) {
			return false
		}
	}
	return true
}

// value returns a setting of the AWS CLI that the SDK lacks, or "".
func (p profile) value(name string) string { return maps.Collect(p.lines)[name] }

// checkNoStoreIsOverlooked returns an error if something looks like the choice of a store and has no effect. address
// is the endpoint that the SDK has found in the profile, or "" for Amazon S3.
func (p profile) checkNoStoreIsOverlooked(address, region string) error {
	for name, value := range p.lines {
		isUsed := value != "" && (value == address || value == p.BaseEndpoint)
		if endpointName.MatchString(name) && !isUsed {
			return fmt.Errorf("%q in the AWS profile %s has no effect (use an unindented endpoint_url in the profile's section of %s)",
				name, p.Profile, p.configFile.path)
		}
	}
	services := p.Services.ServiceValues
	_, hasS3 := services["s3"]
	_, isUnnested := services["endpoint_url"]
	isForS3 := len(services) == 0 || hasS3 || isUnnested
	if p.ServicesSectionName != "" && isForS3 && services["s3"]["endpoint_url"] == "" {
		return fmt.Errorf("%s has no [services %s] with a line `s3 =` and an indented endpoint_url", p.configFile.path, p.ServicesSectionName)
	}
	if address != "" {
		return nil
	}
	for _, variable := range []string{"AWS_ENDPOINT", "AWS_S3_ENDPOINT", "AWS_S3_ENDPOINT_URL", "S3_ENDPOINT", "S3_ENDPOINT_URL"} {
		if os.Getenv(variable) != "" {
			return fmt.Errorf("%s is set, but the standard variable is AWS_ENDPOINT_URL", variable)
		}
	}
	if region != "" && !amazonRegion.MatchString(region) {
		return fmt.Errorf("%.60q is not a region of Amazon S3", region)
	}
	if err := cmp.Or(p.configFile.unread, p.missing); err != nil {
		return missingError{err}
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
