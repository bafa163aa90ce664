package main

import (
	"bytes"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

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
