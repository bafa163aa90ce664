package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// releasedSource has the packages api and other, separated by a line of dashes.
const releasedSource = `package api
import "m/other"
const StatusOK, Limit = "ok", 1
type Client struct{}
func New() *Client { return nil }
func (*Client) Get(Options) []Status { return nil }
func (*Client) Retired() {}
type Options struct{ Kept, Internal int }
type Status struct{ Name string; Disk other.Disk; Times Times }
func (Status) Label() string { return "" }
func (Status) Names() Names { return Names{} }
type Names struct{}
func (Names) Rewrite() {}
type Times struct{ Sum int }
---
package other
type Disk struct{ Free int }
func (Disk) Check() {}
type Histogram struct{ Sum int }
`

func TestOnlyChangesToTheStableAPIFail(t *testing.T) {
	tier.Full(t)   // needs git
	tier.NoRace(t) // the work is done by other processes
	root := t.TempDir()
	write := func(source string) {
		api, other, _ := strings.Cut(source, "---")
		for file, text := range map[string]string{"go.mod": "module m\ngo 1.27\n", "api/a.go": api, "other/a.go": other} {
			file = filepath.Join(root, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(releasedSource)
	release, err := output(root, nil, "sh", "-c", "git init -q && git add . && git write-tree")
	if err != nil {
		t.Fatal(err)
	}
	promised := []promise{{
		dir: "api", roots: []string{"New", "Client"}, constants: []string{"Status*"},
		only:    map[string][]string{"Options": {"Kept"}},
		removed: []string{"(*Client).Retired"},
		changed: []string{"Options.Kept"},
	}}
	for _, c := range []struct{ from, to, want string }{
		{"New", "Open", "New: removed"},
		{"Get(Options)", "Get(Options, int)", "(*Client).Get: changed"},
		{`"ok"`, `"fine"`, "StatusOK: value changed"},
		{"Name string;", "", "Status.Name: removed"},
		{"Label", "Title", "Status.Label: removed"},
		{"Free", "Used", "other.Disk.Free: removed"},
		{"Kept,", "", "Options.Kept: removed"},
		{"Retired()", "Retired(int)", "(*Client).Retired: changed"},
		{"Times struct{ Sum int }", "Times = other.Disk", "Times.Sum: removed"},

		{"Times struct{ Sum int }", "Times = other.Histogram", ""},
		{"Name string;", "Name string; Steps []string;", ""},
		{"Names", "Texts", ""},
		{"Rewrite", "Render", ""},
		{"Check", "Test", ""},
		{"Limit", "Max", ""},
		{"func (*Client) Retired() {}", "", ""},
		{", Internal", "", ""},
		{"Internal int", "Internal *int", ""},
	} {
		write(strings.ReplaceAll(releasedSource, c.from, c.to))
		var out strings.Builder
		var want error
		if c.want != "" {
			want = errIncompatible
		}
		err := run(&out, root, promised, strings.Fields(string(release)))
		if !errors.Is(err, want) || !strings.Contains(out.String(), c.want) {
			t.Errorf("%q to %q: got %v and %q, want %q", c.from, c.to, err, &out, c.want)
		}
	}
}
