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

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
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

// The terminal shows the URL and process events. All other output is available from the logs command.
func TestUpPrintsOnlyURLsAndProcessEvents(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := startDemo(t, false)
	awaitTerminal := func(text string) string {
		t.Helper()
		var all string
		nodetest.Eventually(t, text, func() (bool, string) {
			all = d.terminal.tail(1 << 20)
			return strings.Contains(all, text), all
		})
		return all
	}
	const lastLine = "Press Ctrl-C to stop the demo.\n\n"
	banner := awaitTerminal(lastLine)
	before, _, found := strings.Cut(banner, d.url(portPage))
	if !found || strings.Count(before, "\n") > 3 || strings.Count(banner, "\n") > 17 {
		t.Errorf("want the URL in the first 4 of at most 17 lines:\n%s", banner)
	}
	if !strings.Contains(banner, " stop n2 ") || !strings.Contains(banner, " start n2 ") {
		t.Errorf("want a suggestion whose effect lasts until the user undoes it:\n%s", banner)
	}

	d.kill("n2")
	awaitTerminal("n2 restarted\n")
	if _, err := d.client.Change(t.Context(), manager.Stop, "sensor"); err != nil {
		t.Fatal(err)
	}
	awaitTerminal("sensor stopped\n")
	if log, err := runCommand(t, newLogs(), "gateway", "--addr", d.url(portManager)); err != nil || !strings.Contains(log, "msg=listening") {
		t.Errorf("logs gateway lacks the startup output: %v\n%s", err, log)
	}
	d.stop()
	_, events, _ := strings.Cut(d.terminal.tail(1<<20), lastLine)
	want := regexp.MustCompile(`^\S+ n2 died \(killed\) and will be restarted\n\S+ n2 restarted\n\S+ sensor stopped\nstopping\n$`)
	if !want.MatchString(events) {
		t.Errorf("output after startup:\n%s\nwant %s", events, want)
	}
}

func TestUpVerbosePrintsProcessOutput(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := startDemo(t, true, "--verbose")
	d.stop()
	if out := d.terminal.tail(1 << 20); !regexp.MustCompile(`(?m)^gateway +\| .*msg=listening`).MatchString(out) {
		t.Errorf("the gateway's output is missing:\n%s", out)
	}
}

// mustRunScript starts a manager with one process, n1, that runs a shell script.
func mustRunScript(t *testing.T, script string) *manager.Manager {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("needs a shell")
	}
	m, err := manager.Open(manager.Config{Specs: []manager.Spec{{Name: "n1", Command: []string{"sh", "-c", script}}}, RestartDelay: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	nodetest.Eventually(t, "output of the script", func() (bool, string) { return m.Log("n1") != "", "none" })
	return m
}

func TestMonitorShowsTheCauseOfACrashOnce(t *testing.T) {
	m := mustRunScript(t, "echo disk failure >&2; exit 3")
	var out bytes.Buffer
	mon := newMonitor(m, layout{demo: "bucket-demo"}, &out)
	for range 2 {
		if _, err := m.Change(manager.Start, "n1"); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "a crash", func() (bool, string) {
			state := m.List()[0].State
			return state == manager.Waiting, string(state)
		})
		mon.report(m.List())
		mon.report(m.List()) // unchanged, so it prints nothing
	}
	const died = `\S+ n1 died \(exit status 3\) and will be restarted\n`
	want := regexp.MustCompile(`^` + died + `  disk failure\n  Full log: bucket-demo logs n1\n` + died + `$`)
	if !want.MatchString(out.String()) {
		t.Errorf("output:\n%s\nwant %s", &out, want)
	}
}

func TestStartupTimeoutShowsTheCause(t *testing.T) {
	m := mustRunScript(t, "echo cannot open the outbox; exec sleep 600")
	l := freeLayout(t)
	l.dir = t.TempDir()
	var out bytes.Buffer
	err := l.awaitReady(t.Context(), newMonitor(m, l, &out), 300*time.Millisecond)
	for _, want := range []string{"not ready after 300ms: n1: cannot reach the node", "Last output of n1:\n  cannot open the outbox\n", "--verbose"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error lacks %q: %v", want, err)
		}
	}
	if out.Len() > 0 {
		t.Errorf("printed while waiting: %q", &out)
	}
}

func TestLastOutput(t *testing.T) {
	for log, want := range map[string]string{
		"1\nSIGQUIT: quit\n":              "  SIGQUIT: quit\n",
		"":                                "",
		"1\n2\n3\n4\n5\n6\n":              "  2\n  3\n  4\n  5\n  6\n",
		"1\npanic: boom\n2\n3\n4\n5\n6\n": "  panic: boom\n  2\n  3\n  4\n  5\n",
	} {
		if got := lastOutput(log); got != want {
			t.Errorf("lastOutput(%q) = %q, want %q", log, got, want)
		}
	}
}
