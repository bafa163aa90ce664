package instance

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// IsProxyVariable reports whether a variable selects a proxy.
func IsProxyVariable(name string) bool { return strings.HasSuffix(strings.ToUpper(name), "_PROXY") }

// IsAWSVariable reports whether a variable is a setting of the AWS CLI.
func IsAWSVariable(name string) bool { return strings.HasPrefix(name, "AWS_") }

// InheritProxy gives the service the caller's proxy variables.
func (p *Plan) InheritProxy() { p.inherit(IsProxyVariable) }

// InheritAWS gives the service the caller's AWS variables, and copies of the AWS files.
func (p *Plan) InheritAWS() (err error) {
	p.inherit(IsAWSVariable)
	for _, name := range []string{"AWS_CA_BUNDLE", "AWS_WEB_IDENTITY_TOKEN_FILE"} { // other programs renew these files
		if path := p.Variables[name]; path != "" {
			p.Variables[name], err = p.Require(path)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	profile := cmp.Or(p.Variables["AWS_PROFILE"], p.Variables["AWS_DEFAULT_PROFILE"], "default")
	for name, variable := range map[string]string{"credentials": "AWS_SHARED_CREDENTIALS_FILE", "config": "AWS_CONFIG_FILE"} {
		path := cmp.Or(p.Variables[variable], "~/.aws/"+name)
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			path = filepath.Join(cmp.Or(os.Getenv("HOME"), "/root"), rest)
		}
		text, err := safepath.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) && p.Variables[variable] == "" {
			continue
		} else if err != nil {
			return fmt.Errorf("%s: %w", variable, err)
		}
		if name == "credentials" {
			text = onlyProfile(text, profile)
		}
		p.Variables[variable] = p.Store("aws-"+name, text)
	}
	return nil
}

// inherit adds the caller's variables that the plan does not set.
func (p *Plan) inherit(selects func(name string) bool) {
	for _, assignment := range os.Environ() {
		name, value, _ := strings.Cut(assignment, "=")
		if _, isSet := p.Variables[name]; !isSet && selects(name) {
			p.Variables[name] = value
		}
	}
}

// onlyProfile removes the other profiles from a credentials file. A file without the profile stays whole, because a
// credential_process may use any of its profiles. So does a file whose profile assumes a role with another one.
func onlyProfile(text []byte, profile string) (kept []byte) {
	section, isFound := "", false
	for line := range strings.Lines(string(spool.DecodeBOM(text))) {
		if header, ok := strings.CutPrefix(strings.TrimLeft(line, " \t"), "["); ok {
			section, _, _ = strings.Cut(header, "]")
		}
		if isFound = isFound || section == profile; section == profile || section == "DEFAULT" {
			kept = append(kept, line...)
		}
	}
	if !isFound || bytes.Contains(kept, []byte("source_profile")) {
		return text
	}
	return kept
}
