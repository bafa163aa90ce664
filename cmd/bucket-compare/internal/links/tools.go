//go:build linux

package links

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// tool is a column of a table.
type tool struct {
	name  string // in --tools
	title string
	// start starts what the tool needs to carry files from the outbox to the inbox.
	start    func(*testbed) error
	programs []harness.Program
}

func selectTools(c *Comparison) []*tool {
	relay := []harness.Program{{Title: "bucket-relay", Path: c.Relay}}
	baseline := []harness.Program{{Title: "the baseline", Path: c.baseline}}
	syncthing := []harness.Program{{Title: "Syncthing", Path: "syncthing"}}
	all := []*tool{
		{"relay", "**bucket-relay**", relayPair{program: c.Relay}.start, relay},
		{"relay-tunnel", "**the same, with a tunnel**", relayPair{program: c.Relay, tunnel: true}.start, relay},
		{"processed", "`acknowledge: processed`", relayPair{program: c.Relay, retains: true}.start, relay},
		{"processed-tunnel", "`acknowledge: processed`, with a tunnel", relayPair{program: c.Relay, retains: true, tunnel: true}.start, relay},
		{"baseline", "the baseline", relayPair{program: c.baseline}.start, baseline},
		{"baseline-tunnel", "the baseline, with a tunnel", relayPair{program: c.baseline, tunnel: true}.start, baseline},
		{"rsync", "`rsync -z` over ssh", func(b *testbed) error { return startRsync(b, "") }, harness.Rsync},
		{"rsync-open", "the same, ssh kept open", func(b *testbed) error { return startRsync(b, keepSSHOpen) }, harness.Rsync},
		{"rsync-bbr", "the same, with BBR", startRsyncWithBBR, harness.Rsync},
		{"syncthing", "Syncthing", startSyncthing, syncthing},
	}
	return slices.DeleteFunc(all, func(t *tool) bool {
		lacksBinary := c.baseline == "" && strings.HasPrefix(t.name, "baseline")
		return lacksBinary || !slices.Contains(c.tools, t.name)
	})
}

// toolVersions returns the name and version of each program of the tools. It opens a link, because no tool may run
// with access to the machine's network.
func toolVersions(ctx context.Context, tools []*tool) ([]string, error) {
	var programs []harness.Program
	for _, t := range tools {
		programs = append(programs, t.programs...)
	}
	link, err := wan.Open(wan.Broadband())
	if err != nil {
		return nil, err
	}
	versions, err := harness.Versions(ctx, link.Site, programs)
	if err != nil {
		err = fmt.Errorf("%w; install the program, or leave it out with --tools", err)
	}
	return versions, errors.Join(err, link.Close())
}
