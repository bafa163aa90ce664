package s3

import (
	"strings"
	"testing"
)

func TestSplitURL(t *testing.T) {
	for url, want := range map[string]string{
		"s3://orders": "orders ", "s3://orders/": "orders ", "s3://orders/a/b": "orders a/b/", "s3://orders/a b%20/": "orders a b%20/",
		"s3://": "", "s3://key:secret@orders": "", "s3://orders//a": "", "s3://orders/../a": "",
	} {
		bucket, prefix, err := splitURL(url)
		if err == nil && bucket+" "+prefix != want || err != nil && (want != "" || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: got %q, %q, %v", url, bucket, prefix, err)
		}
	}
}

func TestFlagsOverrideVariablesAndVariablesTheProfile(t *testing.T) {
	isolate(t, "[profile p]\nregion = file\nendpoint_url = http://127.0.0.1:1\ns3 =\n  addressing_style = path\n[profile q]\nservices = x\n", "")
	check := func(cfg Config, want string) {
		t.Helper()
		if s, err := resolve(cfg); err != nil && !strings.Contains(err.Error(), want) || err == nil && s.region+" "+s.endpoint.configured.Host != want {
			t.Errorf("got %+v, %v; want %s", s, err, want)
		}
	}
	t.Setenv("AWS_PROFILE", "q")
	check(Config{}, "give --endpoint")
	t.Setenv("AWS_PROFILE", "p")
	check(Config{}, "file 127.0.0.1:1")
	t.Setenv("AWS_REGION", "variable")
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:2")
	check(Config{}, "variable 127.0.0.1:2")
	check(Config{Region: "flag", Endpoint: "https://127.0.0.1:3/"}, "flag 127.0.0.1:3")
	check(Config{Endpoint: "127.0.0.1:3"}, "must be a URL")
}
