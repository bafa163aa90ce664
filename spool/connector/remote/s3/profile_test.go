package s3

import (
	"crypto/sha1"
	"fmt"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

func TestTheProfileSelectsTheEndpoint(t *testing.T) {
	const store = "endpoint_url = http://127.0.0.1:1\n"
	const other = "endpoint_url = http://127.0.0.1:2\n"
	for name, c := range map[string]struct{ config, credentials, variable string }{
		"plain":            {config: "\ufeff[default]\r\n" + store},
		"capitals":         {config: "[default]\nENDPOINT_URL: http://127.0.0.1:1 # the test store\n"},
		"indented":         {config: "[default]\n  region = x\n    " + store},
		"under s3":         {config: "[default]\n" + other + "s3 =\n  # comment\n\n  " + store + "sqs =\n  " + other},
		"under services":   {config: "[default]\nservices = x\n" + other + "[services x]\nsqs =\n\t" + other + "s3 =\n\t" + store},
		"other services":   {config: "[default]\nservices = x\n" + store + "[services x]\nsqs =\n  " + other},
		"credentials file": {config: "[default]\n" + other, credentials: "[default]\n" + store},
		"quoted name":      {config: "[default]\n" + other + "[profile  \"a b\"]\n" + store, variable: "AWS_PROFILE=a b"},
		"older variable":   {config: "[profile a.b]\n" + store, variable: "AWS_DEFAULT_PROFILE=a.b"},
		"inherited":        {config: "[DEFAULT]\n" + store + "[default]\n"},
		"tilde":            {config: "[default]\n" + store, variable: "AWS_CONFIG_FILE=~/.aws/config"},
	} {
		isolate(t, c.config, c.credentials, slices.DeleteFunc([]string{c.variable}, func(s string) bool { return s == "" })...)
		if s, err := resolve(Config{}); err != nil || fmt.Sprint(s.endpoint.configured) != "http://127.0.0.1:1" {
			t.Errorf("%s: got %v, %v", name, s.endpoint.configured, err)
		}
	}
}

func TestASettingThatIsNotUnderstoodNeverSelectsAmazon(t *testing.T) {
	const store = "endpoint_url = http://127.0.0.1:1\n"
	for _, c := range []struct{ config, credentials, variable, want string }{
		{config: "[default]\nendpoint-url = http://127.0.0.1:1", want: `"endpoint-url"`},
		{config: "[default]\nendpoint_url =\n", want: `"endpoint_url"`},
		{config: "[default]\ns3 =\n  endpoint = 127.0.0.1:1", want: `"s3.endpoint"`},
		{config: "[default]\ns3 = " + store, want: `"s3"`},
		{config: "[default]\noutput =\n  " + store, want: `"output.endpoint_url"`},
		{config: "[default]\nservices = x\n", want: "[services x]"},
		{config: "[default]\nservices =\n  s3 =\n    " + store, want: `"services.endpoint_url"`},
		{config: "[default]\nservices = x\n[services x]\n" + store, want: "indented endpoint_url"},
		{config: "[default]\n[services x]\ns3 =\n  " + store, want: "no profile has `services = x`"},
		{config: "[default]\nregion = fr-par", want: "not a region of Amazon S3"},
		{config: "[default]\nignore_configured_endpoint_urls = true\n" + store, want: "choose the store"},
		{config: "[Default]\n" + store, want: "[Default]"},
		{config: "[DEFAULT]\n" + store, credentials: someKeys, want: "[DEFAULT]"},
		{config: "[a]\n" + store, credentials: "[a]\n", variable: "AWS_PROFILE=a", want: "called [profile a]"},
		{config: "[profile a]\n", credentials: "[profile a]\n" + store, variable: "AWS_PROFILE=a", want: "called [a]"},
		{config: "[profile a]\n" + store, variable: "AWS_PROFILE=b", want: "profile b is neither in"},
		{config: store, want: "line 1"},
		{variable: "AWS_CONFIG_FILE=~/missing", want: "does not exist"},
		{variable: "AWS_S3_ENDPOINT=http://127.0.0.1:1", want: "AWS_ENDPOINT_URL"},
		{variable: "AWS_USE_DUALSTACK_ENDPOINT=yes", want: "must be true or false"},
		{config: "[default]\n" + store + "s3 =\n  addressing_style = dns", want: "must be auto or path or virtual"},
		{config: "[default]\n" + store + "s3 =\n  signature_version = s3", want: "must be s3v4"},
	} {
		isolate(t, c.config, c.credentials, strings.Fields(c.variable)...)
		_, err := resolve(Config{})
		wantError(t, err, c.want)
	}
}

func TestAProfileThatIsMissingHoldsTheFiles(t *testing.T) {
	home := isolate(t, "", "", "AWS_PROFILE=a", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret")
	var requests atomic.Int32
	b := mustOpen(t, Config{Overwrite: true}, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		accept(w, r)
	})
	wantError(t, b.Check(t.Context()), "profile a is neither in")
	config := filepath.Join(home, ".aws", "config")
	mustWrite(t, config, "[profile a]\nendpoint_url = http://127.0.0.1:1\n")
	if wantError(t, b.Check(t.Context()), "now selects 127.0.0.1:1", "restart"); requests.Load() > 0 {
		t.Error("a request went to Amazon S3")
	}
	mustWrite(t, config, "[profile a]\n")
	if err := b.Check(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestOrdinarySettingsSelectAmazon(t *testing.T) {
	isolate(t, "[default]\nregion = eu-central-1\noutput = json\ncli_pager =\ns3 =\n  max_concurrent_requests = 20\nsqs =\n  endpoint_url = http://127.0.0.1:1\n"+
		"[profile other]\nservices = x\n[services x]\ns3 =\n  endpoint_url = http://127.0.0.1:1\n", someKeys+"x_principal_arn = arn\n")
	if s, err := resolve(Config{}); err != nil || s.endpoint.configured != nil {
		t.Errorf("got %+v, %v", s, err)
	}
}

func retrieve(t *testing.T) (string, error) {
	v, err := (&provider{}).RetrieveWithCredContext(&credentials.CredContext{Context: t.Context()})
	return v.AccessKeyID + " " + v.SecretAccessKey + " " + v.SessionToken, err
}

func TestKeysInAProfile(t *testing.T) {
	for text, want := range map[string]string{
		"AWS_ACCESS_KEY_ID = id\nAWS_SECRET_ACCESS_KEY = a\nAWS_SESSION_TOKEN = t==": "id a t==",
		"aws_access_key_id=id\naws_secret_access_key = #a#b;c\\\n":                   "id #a#b;c\\ ",
		"aws_access_key_id=id\naws_secret_access_key = `%(a)s:b\n":                   "id `%(a)s:b ",
		"aws_access_key_id = \"id\"\naws_secret_access_key = a # since May":          "id a ",
		"aws_secret_access_key = hidden":                                             "only one of",
		"aws_access_key_id = id\naws_secret_access_key = hidden\nrole_arn = arn":     "role_arn, which bucket-relay does not support",
	} {
		for _, files := range [][2]string{{"", "[default]\n" + text}, {"[default]\n" + text, ""}} {
			isolate(t, files[0], files[1])
			if got, err := retrieve(t); err == nil && got != want || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden")) {
				t.Errorf("%s: got %q, %v", text, got, err)
			}
		}
	}
	isolate(t, "", someKeys, "AWS_ACCESS_KEY_ID=other")
	_, err := retrieve(t)
	wantError(t, err, "only one of AWS_ACCESS_KEY_ID")
}

func TestCredentialProcess(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs a shell script")
	}
	dir := t.TempDir()
	script := "#!/bin/sh\n[ \"$1\" = fail ] && { echo hidden; echo hidden >&2; exit 3; }\n[ \"$1\" = text ] && exec echo hidden\n" +
		`printf '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "%s", "Expiration": null}' "$#" "${1-none}"`
	mustWrite(t, filepath.Join(dir, "tool"), script)
	mustWrite(t, filepath.Join(dir, "my tool"), script)
	for line, want := range map[string]string{
		`DIR/tool`:                 "0 none ",
		`"DIR/my tool" "my #item"`: "1 my #item ",
		`DIR/my\ tool '$HOME' ""`:  "2 $HOME ",
		`DIR/tool fail hidden`:     "exit status 3",
		`DIR/tool text`:            "printed no JSON",
		`DIR/tool "hidden`:         "not closed",
	} {
		isolate(t, "[default]\ncredential_process = "+strings.ReplaceAll(line, "DIR", dir), "")
		if got, err := retrieve(t); err == nil && got != want || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden")) {
			t.Errorf("%s: got %q, %v", line, got, err)
		}
	}
}

func TestSplitWordsOnWindows(t *testing.T) {
	got, ok := splitWords(`"C:\Program Files\tool.exe" \\server\it's \"a`, true)
	if want := []string{`C:\Program Files\tool.exe`, `\\server\it's`, `"a`}; !ok || !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestSingleSignOn(t *testing.T) {
	home := isolate(t, "[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = relay\n[sso-session work]\nsso_region = eu-west-1\n", "")
	mustWrite(t, filepath.Join(home, ".aws", "sso", "cache", fmt.Sprintf("%x.json", sha1.Sum([]byte("work")))), `{"accessToken": "t", "expiresAt": "2200-01-01T00:00:00Z"}`)
	b := mustOpen(t, Config{Overwrite: true}, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/federation/credentials":
			_, _ = fmt.Fprint(w, `{"roleCredentials": {"accessKeyId": "from-sso", "secretAccessKey": "s", "sessionToken": "t", "expiration": 7000000000000}}`)
		case strings.Contains(r.Header.Get("Authorization"), "from-sso") && r.Header.Get("X-Amz-Security-Token") == "t":
			accept(w, r)
		}
	})
	if err := b.Check(t.Context()); err != nil {
		t.Error(err)
	}
}
