package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// selectionCases lists the files that a directory with some options sends, and the files that stay.
var selectionCases = []struct{ flag, options, sent, unsent string }{
	{flag: "--send", sent: "a d/a a.swp", unsent: ".a a.part d.tmp/a _temporary/a Thumbs.db @eaDir/a Icon\r"},
	{flag: "--copy", sent: "a d/a", unsent: ".a a.part a.swp a.tmp d.tmp/a Thumbs.db"},
	{flag: "--send", options: `final_names=\.(part|db)$`, sent: "a.part d.part/a Thumbs.db", unsent: "a.tmp"},
	{flag: "--send", options: `filter=\.csv$,ignore=^old`, sent: "a.csv", unsent: "a.txt a.csv.part old/a.csv"},
	{flag: "--send", options: "match=logs/,match=r[[:digit:]],exclude=/logs/a,exclude=**/x/y", sent: "d/logs/a r1", unsent: "logs/a logs/x/y r1.part rx"},
	{flag: "--copy", options: "ready=done-file,match=a*", sent: "a a.part", unsent: "a.done a.part.done b b.done"},
	{flag: "--copy", options: "tree,exclude_from=excludes", sent: ".a keep.log d/build/a", unsent: "a.log build/a u/.aws/credentials .zfs/a Icon\r"},
}

func TestSetUpRouteAndNodeAgree(t *testing.T) {
	t.Parallel()
	m := selectionMachine{t, t.TempDir(), fmt.Sprint("127.0.0.1:", mustNextPort(t))}
	m.write("excludes", "+ keep.log\n*.log\n/build/\n.aws/credentials\n")
	args := []string{
		"init", "n", "--yes", "--config", "n/relay.yaml", "--data-dir", "n/data", "--advertise", "127.0.0.1", "--subdirectories",
		"--http", m.addr, "--raft", fmt.Sprint("127.0.0.1:", mustNextPort(t)), "--gossip", fmt.Sprint("127.0.0.1:", mustNextPort(t)),
	}
	var names []string
	for i, c := range selectionCases {
		for name := range strings.SplitSeq(c.sent+" "+c.unsent, " ") {
			names = append(names, name)
			m.write(fmt.Sprintf("out%d/%s", i, name), "")
		}
		args = append(args, c.flag, strings.TrimSuffix(fmt.Sprintf("c%d=out%[1]d,%s", i, c.options), ","),
			"--collect", fmt.Sprintf("c%d=in%[1]d,tree,port=%d", i, mustNextPort(t)))
	}
	announced := m.mustRun(args...)
	routed, _ := m.command(slices.Concat([]string{"route", "--json"}, names)...).Output() // it fails because some files stay
	var routes []config.Route
	if err := json.Unmarshal(routed, &routes); err != nil {
		t.Fatalf("%v: %s", err, routed)
	}
	m.start()
	m.awaitDelivery()
	for i, c := range selectionCases {
		want := slices.Sorted(strings.SplitSeq(c.sent, " "))
		if !strings.Contains(announced, fmt.Sprintf("/out%d contains %d file", i, len(want))) {
			t.Errorf("%+v: set-up counts other files in out%d:\n%s", c, i, announced)
		}
		for name := range strings.SplitSeq(c.sent+" "+c.unsent, " ") {
			at := slices.IndexFunc(routes, func(r config.Route) bool { return r.Name == name && filepath.Base(r.Outbox) == fmt.Sprint("out", i) })
			if at < 0 || (routes[at].Reason == "") != slices.Contains(want, name) {
				t.Errorf("%+v: route is wrong about %q", c, name)
			}
		}
		if got := m.filesIn(fmt.Sprint("in", i)); !slices.Equal(got, want) {
			t.Errorf("%+v: the node has sent %q", c, got)
		}
	}

	// A reload reads the file again, for recorded files too.
	last := len(selectionCases) - 1
	m.write("excludes", "keep.log\n/build/\n.aws/credentials\n")
	m.mustRun("reload")
	m.write(fmt.Sprintf("out%d/keep.log", last), "changed")
	m.awaitDelivery()
	kept, err := os.ReadFile(filepath.Join(m.dir, fmt.Sprint("in", last), "keep.log"))
	if got := m.filesIn(fmt.Sprint("in", last)); !slices.Contains(got, "a.log") || len(kept) > 0 || err != nil {
		t.Errorf("after the reload, the inbox has %q, and keep.log has %q: %v", got, kept, err)
	}
}

// selectionMachine runs commands in the directory of one node.
type selectionMachine struct {
	t    *testing.T
	dir  string
	addr string
}

func mustNextPort(t *testing.T) int {
	t.Helper()
	port, err := nodetest.NextPort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func (m selectionMachine) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(m.t.Context(), "bucket-relay", args...) // TestMain provides it
	cmd.Dir = m.dir
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + m.dir, cli.AddrVar + "=" + m.addr,
		"BUCKET_RELAY_CONFIG=" + filepath.Join(m.dir, "n/relay.yaml"), "BUCKET_RELAY_DATA_DIR=" + filepath.Join(m.dir, "n/data"),
	}
	return cmd
}

func (m selectionMachine) mustRun(args ...string) string {
	m.t.Helper()
	out, err := m.command(args...).CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", args[0], err, out)
	}
	return string(out)
}

func (m selectionMachine) start() {
	node := m.command("start")
	node.Stderr = m.t.Output()
	if err := node.Start(); err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = node.Wait() }) // the end of the test kills it
	nodetest.Eventually(m.t, "the node has its inboxes", func() (bool, string) {
		out, err := m.command("collectors").CombinedOutput()
		return err == nil && strings.Count(string(out), "127.0.0.1:") >= len(selectionCases), string(out)
	})
}

func (m selectionMachine) write(name, content string) {
	path := filepath.Join(m.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		m.t.Fatal(err)
	}
	nodetest.MustWrite(m.t, path, content)
}

// filesIn returns the sorted files of an inbox.
func (m selectionMachine) filesIn(inbox string) (names []string) {
	err := fs.WalkDir(os.DirFS(filepath.Join(m.dir, inbox)), ".", func(name string, e fs.DirEntry, err error) error {
		if name == ".relay" {
			return fs.SkipDir
		}
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		m.t.Fatal(err)
	}
	slices.Sort(names)
	return names
}

// awaitDelivery runs wait, and accepts that the relay leaves out entries by its own guess.
func (m selectionMachine) awaitDelivery() {
	m.t.Helper()
	out, _ := m.command("wait", "--json").Output()
	var result httpapi.Waited
	if err := json.Unmarshal(out, &result); err != nil || len(result.Directories) == 0 || result.Outcome() != httpapi.WaitDelivered {
		m.t.Fatalf("wait: %v: %s", err, out)
	}
}
