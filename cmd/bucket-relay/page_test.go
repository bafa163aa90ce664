package main

import (
	"net/url"
	"strings"
	"testing"
)

func TestPagePrintsOnlyTheLinkOnStdout(t *testing.T) {
	const link = `{"code":"CODE","valid_s":300,"address":"hub:10088"}`
	f := newFakeNode(t, map[string][]string{"POST /v1/login-links": {link, link, link, `{}`}})
	got := f.runAt(t, "page")
	to, err := url.Parse(strings.TrimSuffix(got.out, "\n"))
	if err != nil || got.code != 0 || to.Hostname() != "127.0.0.1" || to.Path != "/login" || to.Fragment != "CODE" {
		t.Fatalf("%+v, %v", got, err)
	}
	for _, want := range []string{"within 5 minutes", "ssh -L " + to.Host + ":" + to.Host} {
		if !strings.Contains(got.err, want) {
			t.Errorf("the explanation lacks %q: %s", want, got.err)
		}
	}
	if strings.Contains(got.err, "certificate") {
		t.Errorf("the link of a site has no certificate: %s", got.err)
	}
	for host, want := range map[string]string{"relay.test": "relay.test:" + to.Port(), "[::1]:8443": "[::1]:8443"} {
		if got := f.runAt(t, "page", "--host", host); got.out != "http://"+want+"/login#CODE\n" {
			t.Errorf("--host %s: %+v", host, got)
		}
	}
	if got := f.runAt(t, "page"); got.out != "http://"+to.Host+"/\n" || strings.Contains(got.err, "certificate") {
		t.Errorf("a page that needs no login: %+v", got)
	}
	if got := f.runAt(t, "page", "--host", "https://relay.test/"); got.code != 2 {
		t.Errorf("a URL as the host: %+v", got)
	}
}
