package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// oldestWindows is the build number of Windows 10 1809 and Windows Server 2019.
const oldestWindows = 17763

// lackedOnWindows has the commands that Windows refuses.
var lackedOnWindows = map[string]config.Feature{
	"init":    config.FeatureMember,
	"recover": config.FeatureMember,
	"rejoin":  config.FeatureMember,
	"backup":  config.FeatureBackup,
	"grant":   config.FeatureGrant,
}

// windowsExamples replace the examples that have paths or shell syntax of Linux.
var windowsExamples = map[string]string{
	"bucket-relay": joinOnWindows + "\n  bucket-relay spools",
	"join":         joinOnWindows,
	"add":          `  bucket-relay add --copy "reports=D:\Lab Reports"` + "\n  bucket-relay add --send sales --no-archive",
	"close":        `  bucket-relay close D:\Data`,
	"confirm":      `  bucket-relay confirm D:\Methods`,
	"each":         `  bucket-relay each D:\Orders -- D:\Tools\import.bat "{}"`,
	"bucket":       `  sensor | bucket-relay bucket --unit 1m --spool D:\Outbox --suffix .jsonl`,
	"check":        "  bucket-relay check",
	"selftest":     "  bucket-relay selftest D:/",
	"wait":         `  bucket-relay wait D:\Data --timeout 2h`,
	"start":        `  bucket-relay start --config D:\Relay\relay.yaml`,
}

const joinOnWindows = `  bucket-relay join lab.invite --copy runs=D:\Data --collect methods=D:\Methods,replace --start`

// adaptToWindows makes a command and its subcommands refuse what a build of Windows lacks, and omits the help for Linux.
func adaptToWindows(cmd *cobra.Command, build uint32) {
	withoutSudo := strings.NewReplacer("sudo bucket-relay", "bucket-relay")
	paragraphs := strings.Split(withoutSudo.Replace(cmd.Long), "\n\n")
	paragraphs = slices.DeleteFunc(paragraphs, func(p string) bool { return strings.Contains(p, "sudo") || strings.Contains(p, "systemd") })
	cmd.Long = strings.Join(paragraphs, "\n\n")
	cmd.Example = withoutSudo.Replace(cmd.Example)
	isTop := !cmd.HasParent() || !cmd.Parent().HasParent()
	if example := windowsExamples[cmd.Name()]; isTop && example != "" {
		cmd.Example = example
	}
	for _, name := range []string{"user", "raft", "gossip", "bootstrap-expect"} {
		_ = cmd.Flags().MarkHidden(name) // most commands lack the flag
	}
	switch feature, isLacked := lackedOnWindows[cmd.Name()]; {
	case isTop && isLacked:
		refuse(cmd, feature.Refusal())
	case isTop && build < oldestWindows && slices.Contains([]string{"join", "start", "each"}, cmd.Name()):
		refuse(cmd, fmt.Errorf("this Windows (build %d) is too old; use Windows 10 1809, Windows Server 2019 or later", build))
	}
	for _, c := range cmd.Commands() {
		adaptToWindows(c, build)
	}
}

// refuse hides a command, and makes it fail whatever its arguments are.
func refuse(cmd *cobra.Command, reason error) {
	cmd.RemoveCommand(cmd.Commands()...)
	cmd.Hidden = true
	cmd.DisableFlagParsing = true
	cmd.Args = cobra.ArbitraryArgs
	cmd.Long = reason.Error()
	cmd.Example = ""
	cmd.RunE = func(*cobra.Command, []string) error { return cli.WithExitCode(reason, 2) }
}
