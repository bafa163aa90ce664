package s3

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func TestTheProfileSelectsTheEndpoint(t *testing.T) {
	const store = "endpoint_url = http://127.0.0.1:1\n"
	const other = "endpoint_url = http://127.0.0.1:2\n"
	for name, c := range map[string]struct{ config, credentials, variable string }{
		"plain":            {config: "[default]\r\n" + store},
		"capitals":         {config: "[default]\nENDPOINT_URL: http://127.0.0.1:1 # the test store\n"},
		"indented":         {config: "[default]\n  region = x\n    " + store},
		"also under s3":    {config: "[default]\n" + store + "s3 =\n  # comment\n\n  " + store},
		"under services":   {config: "[default]\nservices = x\n" + other + "[services x]\nsqs =\n\t" + other + "s3 =\n\t" + store},
		"other services":   {config: "[default]\nservices = x\n" + store + "[services x]\nsqs =\n  " + other},
		"credentials file": {credentials: "[default]\n" + store},
		"empty variable":   {config: "[default]\nservices = x\n[services x]\ns3 =\n\t" + store, variable: "AWS_ENDPOINT_URL="},
		"other profile":    {config: "[default]\n" + other + "[profile  a]\n# [default]\n" + store, variable: "AWS_PROFILE=a"},
		"older variable":   {config: "[profile a.b]\n" + store, variable: "AWS_DEFAULT_PROFILE=a.b"},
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
		{config: "[default]\ns3 =\n  endpoint = 127.0.0.1:1", want: `"endpoint"`},
		{config: "[default]\ns3 =\n  " + store, want: "no effect"},
		{config: "[default]\nendpoint_url = http://127.0.0.1:2\ns3 =\n  " + store, want: "no effect"},
		{config: "[default]\n", credentials: "[default]\n" + store, want: "no effect"},
		{config: "\ufeff[default]\n" + store, want: "no effect"},
		{config: "[profile \"a\"]\n" + store, credentials: "[a]\n", variable: "AWS_PROFILE=a", want: "no effect"},
		{config: "[DEFAULT]\n" + store + "[profile a]\n", variable: "AWS_PROFILE=a", want: "no effect"},
		{config: "[default]\noutput =\n  " + store, want: "no effect"},
		{config: "[default]\n[services x]\ns3 =\n  " + store, want: "no effect"},
		{config: "[default]\nservices = x\n", want: "[services x]"},
		{config: "[default]\nservices =\n  s3 =\n    " + store, want: "no effect"},
		{config: "[default]\nservices = x\n[services x]\n" + store, want: "indented endpoint_url"},
		{config: "[default]\nregion = fr-par", want: "not a region of Amazon S3"},
		{config: "[default]\nignore_configured_endpoint_urls = true\n" + store, want: "choose the store"},
		{config: "[Default]\n" + store, want: "no effect"},
		{config: "[DEFAULT]\n" + store, credentials: someKeys, want: "no effect"},
		{config: "[a]\n" + store, credentials: "[a]\n", variable: "AWS_PROFILE=a", want: "no effect"},
		{config: "[profile a]\n", credentials: "[profile a]\n" + store, variable: "AWS_PROFILE=a", want: "no effect"},
		{config: "[profile a]\n" + store, variable: "AWS_PROFILE=b", want: "profile b is neither in"},
		{config: store, want: "no effect"},
		{variable: "AWS_CONFIG_FILE=~/missing", want: "does not exist"},
		{variable: "AWS_S3_ENDPOINT=http://127.0.0.1:1", want: "AWS_ENDPOINT_URL"},
		{variable: "AWS_USE_DUALSTACK_ENDPOINT=yes", want: "AWS_USE_DUALSTACK_ENDPOINT"},
		{config: "[default]\n" + store + "s3 =\n  addressing_style = dns", want: "must be auto or path or virtual"},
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
	isolate(t, "[default]\nregion = eu-central-1\noutput = json\ncli_pager =\ns3 =\n  max_concurrent_requests = 20\nuse_fips_endpoint = false\n# endpoint_url = http://127.0.0.1:1\n"+
		"[profile other]\nservices = x\n[services x]\ns3 =\n  endpoint_url = http://127.0.0.1:1\n", someKeys+"x_principal_arn = arn\n")
	if s, err := resolve(Config{}); err != nil || s.endpoint.configured != nil {
		t.Errorf("got %+v, %v", s, err)
	}
}
