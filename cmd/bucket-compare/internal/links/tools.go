//go:build linux

package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// tool is a column of a table.
type tool struct {
	name  string // in --tools
	title string
	// start starts what the tool needs to carry files from the outbox to the inbox.
	start    func(*testbed) error
	programs []program
}

// program is an executable whose version appears below the tables.
type program struct {
	title, path, versionFlag string
	versionPattern           string // its group matches the version
}

func selectTools(o options) []*tool {
	relay := []program{{"bucket-relay", o.relay, "--version", `bucket-relay (\S+)`}}
	baseline := []program{{"the baseline", o.baseline, "--version", `bucket-relay (\S+)`}}
	rsync := []program{{"rsync", "rsync", "--version", `version (\S+)`}, {"OpenSSH", "ssh", "-V", `OpenSSH_(\S+)`}}
	syncthing := []program{{"Syncthing", "syncthing", "--version", `v([\d.]+)`}}
	all := []*tool{
		{"relay", "**bucket-relay**", func(b *testbed) error { return startRelay(b, o.relay, false) }, relay},
		{"relay-tunnel", "**the same, with a tunnel**", func(b *testbed) error { return startRelay(b, o.relay, true) }, relay},
		{"processed", "`acknowledge: processed`", func(b *testbed) error { return startRetainingRelay(b, o.relay, false) }, relay},
		{"processed-tunnel", "`acknowledge: processed`, with a tunnel", func(b *testbed) error { return startRetainingRelay(b, o.relay, true) }, relay},
		{"baseline", "the baseline", func(b *testbed) error { return startRelay(b, o.baseline, false) }, baseline},
		{"baseline-tunnel", "the baseline, with a tunnel", func(b *testbed) error { return startRelay(b, o.baseline, true) }, baseline},
		{"rsync", "`rsync -z` over ssh", func(b *testbed) error { return startRsync(b, "") }, rsync},
		{"rsync-open", "the same, ssh kept open", func(b *testbed) error { return startRsync(b, keepSSHOpen) }, rsync},
		{"syncthing", "Syncthing", startSyncthing, syncthing},
	}
	return slices.DeleteFunc(all, func(t *tool) bool {
		return !slices.Contains(o.tools, t.name) || o.baseline == "" && strings.HasPrefix(t.name, "baseline")
	})
}

// toolVersions returns the name and version of each program of the tools.
func toolVersions(ctx context.Context, tools []*tool) ([]string, error) {
	var versions []string
	for _, t := range tools {
		for _, p := range t.programs {
			out, err := exec.CommandContext(ctx, p.path, p.versionFlag).CombinedOutput()
			if err != nil {
				return nil, fmt.Errorf("%s: %w; install it, or leave out %s with --tools", p.title, err, t.name)
			}
			if version := p.title + " " + find(out, p.versionPattern); !slices.Contains(versions, version) {
				versions = append(versions, version)
			}
		}
	}
	return versions, nil
}
