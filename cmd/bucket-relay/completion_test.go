package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
)

// newCompletingNode starts a node with one cluster and one site, and makes it the node of all commands.
func newCompletingNode(t *testing.T) {
	t.Helper()
	node := newFakeNode(t, map[string][]string{
		"GET /v1/clusters": {`{"clusters":{"sales":{"mode":"all","collectors":[{"id":"c1"}]}}}`},
		"GET /v1/sites":    {`{"sites":[{"name":"shop-1"}]}`},
	})
	t.Setenv(cli.AddrVar, node.url)
	t.Chdir(t.TempDir())
	t.Setenv("BUCKET_RELAY_CONFIG", "relay.yaml") // keeps commands away from this machine's own configuration
}

// completionLines returns the words before the cursor for the first arguments and for each flag's value, of cmd and its
// subcommands.
func completionLines(cmd *cobra.Command) (lines [][]string) {
	path := strings.Fields(cmd.CommandPath())[1:]
	lines = append(lines, path, slices.Concat(path, []string{"x"}))
	cmd.Flags().VisitAll(func(f *pflag.Flag) { lines = append(lines, slices.Concat(path, []string{"--" + f.Name})) })
	for _, sub := range cmd.Commands() {
		lines = append(lines, completionLines(sub)...)
	}
	return lines
}

func TestEveryFlagAndArgumentCompletes(t *testing.T) {
	newCompletingNode(t)
	directive := regexp.MustCompile(`(?m)^:\d+\n\z`)
	root := newRoot() // building it for each line would take most of the time
	for _, line := range completionLines(root) {
		var out, errs strings.Builder
		root.SetOut(&out)
		root.SetErr(&errs)
		root.SetArgs(slices.Concat([]string{cobra.ShellCompRequestCmd}, line, []string{""}))
		err := root.ExecuteContext(t.Context())
		if err != nil || !directive.MatchString(out.String()) || strings.Contains(errs.String(), "ShellCompDirectiveError") {
			t.Errorf("%q: got %q, %q, %v", line, out.String(), errs.String(), err)
		}
	}
}

func TestSetUpCommandsCompleteNamesFromTheNode(t *testing.T) {
	newCompletingNode(t)
	for flag, want := range map[string]string{"--send": "sales", "--copy": "sales", "--collect": "sales", "--site": "shop-1"} {
		if got := runLocal(t, cobra.ShellCompRequestCmd, "add", flag, ""); !strings.HasPrefix(got.out, want) {
			t.Errorf("add %s: got %q, want %s", flag, got.out, want)
		}
	}
}
