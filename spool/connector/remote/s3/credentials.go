package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const remedyCredentials = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the command, correct its AWS credentials file, or use --instance-role"

// processTimeout limits a credential_process, which may wait for input that never comes.
const processTimeout = time.Minute

// provider implements credentials.Provider. Unlike the library's chain, it reports why it found no
// credentials instead of sending anonymous requests. The library serializes the calls.
type provider struct {
	instanceRole bool
	transport    *http.Transport
	refreshAt    time.Time
}

func (p *provider) IsExpired() bool { return !time.Now().Before(p.refreshAt) }

func (p *provider) Retrieve() (credentials.Value, error) {
	return p.RetrieveWithCredContext(&credentials.CredContext{Context: context.Background()})
}

// RetrieveWithCredContext reads the credentials. Those without an expiry are read again after a
// minute, so a rotated file takes effect without a restart.
func (p *provider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.find(cc)
	if remote.CauseOf(err) != "" {
		return v, err
	}
	if err != nil {
		return v, &remote.Failure{Cause: remote.Credentials, Reason: "cannot get S3 credentials: " + err.Error(), Remedy: remedyCredentials}
	}
	lifetime := time.Minute
	if !v.Expiration.IsZero() {
		lifetime = time.Until(v.Expiration) / 2
	}
	p.refreshAt = time.Now().Add(lifetime)
	return v, nil
}

// find tries the sources in the order of the AWS CLI.
func (p *provider) find(cc *credentials.CredContext) (v credentials.Value, err error) {
	if p.instanceRole {
		return p.role().RetrieveWithCredContext(cc)
	}
	if v, err = (&credentials.EnvAWS{}).RetrieveWithCredContext(cc); err != nil || !v.SignerType.IsAnonymous() {
		return v, err
	}
	if os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SECRET_ACCESS_KEY") != "" {
		return v, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set")
	}
	profile, err := readProfile()
	if err != nil {
		return v, err
	}
	return profile.retrieve(cc)
}

func (p profile) retrieve(cc *credentials.CredContext) (v credentials.Value, err error) {
	for _, name := range []string{"role_arn", "web_identity_token_file", "login_session"} {
		if p.settings[name] != "" {
			return v, &remote.Failure{
				Cause:  remote.Credentials,
				Reason: fmt.Sprintf("the AWS profile %s has %s, which bucket-relay does not support", p.name, name),
				Remedy: fmt.Sprintf("use another profile with `credential_process = aws configure export-credentials --profile %s`, or use --instance-role", p.name),
			}
		}
	}
	switch file := p.credentials.sections[p.name]; {
	case file.hasKey():
		return p.keysIn(file)
	case p.settings["sso_role_name"] != "":
		return p.singleSignOn(cc)
	case p.settings["credential_process"] != "":
		return runCredentialProcess(cc.Context, p.settings["credential_process"])
	case p.settings.hasKey():
		return p.keysIn(p.settings)
	case !p.exists && p.name != "default":
		return v, p.notFound()
	}
	return v, cmp.Or(p.credentials.unread, errors.New("neither the AWS variables nor the AWS profile have an access key"))
}

func (s section) hasKey() bool { return s["aws_access_key_id"]+s["aws_secret_access_key"] != "" }

func (p profile) keysIn(s section) (credentials.Value, error) {
	v := credentials.Value{
		AccessKeyID:     s["aws_access_key_id"],
		SecretAccessKey: s["aws_secret_access_key"],
		SessionToken:    cmp.Or(s["aws_session_token"], s["aws_security_token"]),
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, fmt.Errorf("the AWS profile %s has only one of aws_access_key_id and aws_secret_access_key", p.name)
	}
	return v, nil
}

// singleSignOn uses the token that `aws sso login` has cached. The library reads the files again, and its
// error for a line that it cannot parse would quote that line.
func (p profile) singleSignOn(cc *credentials.CredContext) (credentials.Value, error) {
	for _, f := range []awsFile{p.config, p.credentials} {
		if _, err := ini.LooseLoad(f.path); err != nil && f.sections != nil {
			return credentials.Value{}, fmt.Errorf("%s is not a valid INI file", f.path)
		}
	}
	return (&credentials.FileAWSCredentials{Profile: p.name}).RetrieveWithCredContext(cc)
}

// runCredentialProcess runs a command without a shell. No error has its arguments or its output, which
// may be secrets.
func runCredentialProcess(ctx context.Context, line string) (v credentials.Value, err error) {
	args, ok := splitWords(line, runtime.GOOS == "windows")
	if !ok || len(args) == 0 {
		return v, errors.New("credential_process has a quote that is not closed")
	}
	ctx, cancel := context.WithTimeout(ctx, processTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second // an agent that it starts may keep the output open
	text, err := cmd.Output()
	failed := func(why string) error {
		return &remote.Failure{
			Cause:  remote.Credentials,
			Reason: fmt.Sprintf("the credential_process %q %s", args[0], why),
			Remedy: "run the command as the user of `each` or `fetch` to see its output",
		}
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return v, failed("did not finish in time")
	// As process 1, `each` reaps children and may take the exit status. The output then decides.
	case err != nil && !errors.Is(err, exec.ErrWaitDelay) && !errors.Is(err, syscall.ECHILD):
		return v, failed("failed: " + err.Error())
	}
	var out struct {
		Version                                                int
		AccessKeyID, SecretAccessKey, SessionToken, Expiration string
	}
	if json.Unmarshal(text, &out) != nil || out.Version > 1 || out.AccessKeyID == "" || out.SecretAccessKey == "" {
		return v, failed("printed no JSON object with Version 1, AccessKeyId and SecretAccessKey")
	}
	v = credentials.Value{AccessKeyID: out.AccessKeyID, SecretAccessKey: out.SecretAccessKey, SessionToken: out.SessionToken}
	v.Expiration, _ = time.Parse(time.RFC3339, out.Expiration) // without one, the command runs again after a minute
	return v, nil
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
