package node

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestReloadNamesAnUnusablePathOnce(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		out, in := filepath.Join(dir, "A"), filepath.Join(dir, "B")
		nodetest.MustWrite(t, out, "not a directory")
		cfg.Uploaders, cfg.Collectors = slices.Clone(cfg.Uploaders), slices.Clone(cfg.Collectors)
		cfg.Uploaders[0].Spool, cfg.Uploaders[0].Name, cfg.Collectors[0].Spool = out, out, in
		done, err := n.apply(cfg)
		if err != nil || len(done.Failed) != 2 {
			t.Fatalf("%+v, %v", done, err)
		}
		for _, line := range append(done.Failed, n.outboxes.Blocked()) {
			if reason, _, _ := strings.Cut(line, "; "); strings.Count(reason, dir) != 1 {
				t.Errorf("want the path once before the remedy: %s", line)
			}
		}
	})
}

func TestReloadReturnsTheWarningsOfTheConfiguration(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		done, err := n.apply(withRules(t, dir, "[ { match: '', cluster: other } ]"))
		if err != nil || len(done.Warnings) != 1 || !strings.Contains(done.Warnings[0], "cluster other") {
			t.Errorf("%+v, %v", done, err)
		}
	})
}
