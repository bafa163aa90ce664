package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A node accepts the generated configuration, for a raft network and for a static network.
func TestLayoutIsValid(t *testing.T) {
	for _, static := range []bool{false, true} {
		l := layout{dir: t.TempDir(), nodes: 3, shift: 700, static: static, relay: "/bin/relay", demo: "/bin/demo"}
		if err := l.write(); err != nil {
			t.Fatal(err)
		}
		for i := range l.nodes {
			if _, err := config.Load(l.config(i), func(string) string { return "" }, config.Overrides{}); err != nil {
				t.Errorf("static %t: %s", static, err)
			}
		}
		if got := len(l.specs()); got != 7 {
			t.Errorf("%d processes, want 7", got)
		}
	}
}

// A second demo with other ports must not overwrite the first demo's configuration files.
func TestUpRejectsADirectoryInUse(t *testing.T) {
	l := freeLayout(t)
	l.dir = t.TempDir()
	lock, err := l.prepare()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Close() }()
	before := mustRead(t, l.config(0))
	other := freeLayout(t)
	var stderr bytes.Buffer
	code := run(t.Context(), []string{"up", "--relay", os.Args[0], "--shift", fmt.Sprint(other.shift), "--dir", l.dir}, io.Discard, &stderr)
	if code != 1 || !strings.Contains(stderr.String(), errLocked.Error()) {
		t.Errorf("exit code %d, stderr %q", code, &stderr)
	}
	if now := mustRead(t, l.config(0)); now != before {
		t.Errorf("the configuration is now\n%s", now)
	}
}

// The error includes the output of the crashing process. All three nodes crash, so it may name any
// of them.
func TestUpReportsWhyANodeKeepsCrashing(t *testing.T) {
	tier.Full(t)
	if runtime.GOOS == "windows" {
		t.Skip("the node that fails is a shell script")
	}
	t.Setenv(asDemo, "1") // the services are this test's own binary
	l := freeLayout(t)
	failing := filepath.Join(t.TempDir(), "relay")
	if err := os.WriteFile(failing, []byte("#!/bin/sh\necho no such luck >&2\nexit 3\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	begin := time.Now()
	code := run(t.Context(), []string{"up", "--relay", failing, "--shift", fmt.Sprint(l.shift), "--dir", t.TempDir()}, io.Discard, &stderr)
	output := regexp.MustCompile(`(?m)^bucket-demo up: n[123] keeps crashing:\n(?s:.*)no such luck(?s:.*)^  n[123] +waiting +exit status 3$`)
	if code != 1 || !output.MatchString(stderr.String()) || time.Since(begin) > 40*time.Second {
		t.Errorf("exit code %d after %s, stderr %q", code, time.Since(begin), &stderr)
	}
}
