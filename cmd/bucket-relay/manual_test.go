package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	// programCall matches the program where a shell or a unit runs it. The group has its arguments.
	programCall    = regexp.MustCompile(`(?m)(?:^ *|[$|;&] |[('=]|sudo |bin/| /|-u \S+ |=\S+ )bucket-relay +([a-z-].*)`)
	quotedArgument = regexp.MustCompile(`'[^']*'|"[^"]*"`)
	commandEnd     = regexp.MustCompile(`[|;&#)']| -- `)
	flagName       = regexp.MustCompile(`(?:^|[ \[])--([a-z][a-z0-9-]*)`)
	plainWord      = regexp.MustCompile(`^[a-z]+$`)
)

// notCommands are quotations that only begin like a command or a flag of this program.
var notCommands = []string{
	"--fsync", "--remove-source-files", "--inplace", "--append", "--partial", // rsync
	"--include '*.csv'", "--bwlimit=2M", "--chmod", "--chmod=Dg+w", "--progress", // rsync
	"--cacert", "--cacert ca.pem", `--cacert ca.pem -u ":$TOKEN"`, // curl
	"--profiles", "--tools", "--baseline", "--workloads", "--jobs", "--window", "--limit", "--large", // bucket-compare
	"token renewed", "token refused", "token rejected", "token does not permit sending to cluster", "sites of another network …", // messages
}

func TestManualQuotesOnlyExistingCommandsAndFlags(t *testing.T) {
	tier.Quick(t)
	pages, err := filepath.Glob("../../deploy/manual/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	root, count := completeRoot(), 0
	for _, page := range append(pages, "../../README.md", "../../deploy/manual/README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range quotedCommands(root, string(text)) {
			count++
			if err := resolve(root, line); err != nil && !slices.Contains(notCommands, line) {
				t.Errorf("%s: %q: %v; correct the page, or extend notCommands", filepath.Base(page), line, err)
			}
		}
	}
	if count < len(pages) || count == 0 {
		t.Errorf("found only %d commands on %d pages", count, len(pages))
	}
}

func TestExamplesUseOnlyExistingCommandsAndFlags(t *testing.T) {
	root := completeRoot()
	for _, cmd := range allCommands(root) {
		for _, line := range programCalls(cmd.Example) {
			if err := resolve(root, line); err != nil {
				t.Errorf("%s --help: %q: %v", cmd.CommandPath(), line, err)
			}
		}
	}
}

func TestMistakeInTheManualIsFound(t *testing.T) {
	root := completeRoot()
	for _, text := range []string{
		"`token create`", "`sudo bucket-relay spool`", "`--no-such-flag`", "`sites set 'a|b' --watch`",
		"```console\n$ bucket-relay invite a | ssh a sudo bucket-relay join \\\n  --begin\n```",
	} {
		if !slices.ContainsFunc(quotedCommands(root, text), func(line string) bool { return resolve(root, line) != nil }) {
			t.Errorf("%q was accepted", text)
		}
	}
}

// completeRoot includes the commands and flags that cobra adds when it runs.
func completeRoot() *cobra.Command {
	root := newRoot()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	for _, cmd := range allCommands(root) {
		cmd.InitDefaultHelpFlag()
	}
	return root
}

func allCommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, allCommands(sub)...)
	}
	return all
}

// quotedCommands returns the command lines of a page without the program's name, which running text may omit.
func quotedCommands(root *cobra.Command, page string) (lines []string) {
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		lines = append(lines, programCalls(block[2])...)
	}
	for _, span := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		text := strings.ReplaceAll(span[1], "\n", " ")
		first, _, _ := strings.Cut(text, " ")
		if cmd, _, _ := root.Find([]string{first}); cmd != root || strings.HasPrefix(first, "--") {
			lines = append(lines, text)
		}
		lines = append(lines, programCalls(text)...)
	}
	return lines
}

// programCalls returns the rest of the line after each call of the program.
func programCalls(script string) (lines []string) {
	for _, m := range programCall.FindAllStringSubmatch(strings.ReplaceAll(script, "\\\n", " "), -1) {
		lines = append(append(lines, m[1]), programCalls(m[1])...)
	}
	return lines
}

// resolve returns an error for an unknown command or flag. A flag may belong to any subcommand of the quoted command.
func resolve(root *cobra.Command, line string) error {
	line = commandEnd.Split(quotedArgument.ReplaceAllString(line, "ARGUMENT"), 2)[0]
	cmd, rest, err := root.Find(strings.Fields(line))
	if err != nil {
		return err
	}
	if cmd.HasSubCommands() && len(rest) > 0 && plainWord.MatchString(rest[0]) {
		return fmt.Errorf("%s has no command %s", cmd.Name(), rest[0])
	}
	for _, m := range flagName.FindAllStringSubmatch(line, -1) {
		if !slices.ContainsFunc(allCommands(cmd), func(c *cobra.Command) bool { return c.Flag(m[1]) != nil }) {
			return fmt.Errorf("%s has no flag --%s", cmd.Name(), m[1])
		}
	}
	return nil
}

func TestHelpHasAtMostThreeExamples(t *testing.T) {
	root := completeRoot()
	for _, cmd := range allCommands(root) {
		if cmd == root { // each of its examples takes several commands
			continue
		}
		if examples := strings.Count(cmd.Example, "\n") + 1; examples > 3 {
			t.Errorf("%s --help has %d examples; move some to the manual", cmd.CommandPath(), examples)
		}
	}
}

// A longer text belongs in the manual.
func TestHelpBeforeTheFlagsIsShort(t *testing.T) {
	const maxLines = 45
	for _, cmd := range allCommands(completeRoot()) {
		if !cmd.HasParent() { // its help lists all commands
			continue
		}
		var help strings.Builder
		cmd.SetOut(&help)
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		text, _, _ := strings.Cut(help.String(), "\nFlags")
		if lines := strings.Count(text, "\n"); lines > maxLines {
			t.Errorf("%s --help has %d lines before its flags, and the limit is %d", cmd.CommandPath(), lines, maxLines)
		}
	}
}
