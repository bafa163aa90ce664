package main

import (
	"strings"
	"testing"
)

func TestUnparsableProxyVariableStopsACommand(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "shop:secret%@127.0.0.1:3128")
	f := newFakeNode(t, nil)
	got := f.runAt(t, "status", "--proxy", "env")
	got.check(t, 2, "")
	got.checkStderr(t, "--proxy is env, but HTTPS_PROXY is not the URL of an HTTP proxy")
	if strings.Contains(got.err, "secret") || len(f.requests) > 0 {
		t.Errorf("sent %q, and printed %s", f.requests, got.err)
	}
}
