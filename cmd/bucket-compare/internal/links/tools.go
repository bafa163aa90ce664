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
		{name: "relay", title: "**bucket-relay**", programs: relay, start: relayPair{program: c.Relay}.start},
		{name: "relay-tunnel", title: "**the same, with a tunnel**", programs: relay, start: relayPair{program: c.Relay, tunnel: true}.start},
		{name: "processed", title: "`acknowledge: processed`", programs: relay, start: relayPair{program: c.Relay, retains: true}.start},
		{
			name:     "processed-tunnel",
			title:    "`acknowledge: processed`, with a tunnel",
			programs: relay,
			start:    relayPair{program: c.Relay, retains: true, tunnel: true}.start,
		},
		{name: "baseline", title: "the baseline", programs: baseline, start: relayPair{program: c.baseline}.start},
		{
			name:     "baseline-tunnel",
			title:    "the baseline, with a tunnel",
			programs: baseline,
			start:    relayPair{program: c.baseline, tunnel: true}.start,
		},
		{name: "rsync", title: "`rsync -z` over ssh", programs: harness.Rsync, start: func(b *testbed) error { return startRsync(b, "") }},
		{
			name:     "rsync-open",
			title:    "the same, ssh kept open",
			programs: harness.Rsync,
			start:    func(b *testbed) error { return startRsync(b, keepSSHOpen) },
		},
		{name: "rsync-bbr", title: "the same, with BBR", programs: harness.Rsync, start: startRsyncWithBBR},
		{name: "syncthing", title: "Syncthing", programs: syncthing, start: startSyncthing},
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
