package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// The number of files that a dry run reports must also be right for a file that another collector
// already has.
func TestDryRunPredictsAQueueChange(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		table, err := os.ReadFile(filepath.Join(dir, "static.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"),
			strings.Replace(string(table), "c: [", fmt.Sprintf("c: [ { id: down, address: 127.0.0.1, port: %d },", nodetest.FreePort(t)), 1))
		n := mustOpen(t, mustLoadFile(t, filepath.Join(dir, "relay.yaml")))
		nodetest.MustWrite(t, filepath.Join(dir, "out", "a"), "hello")
		awaitFile(t, n, filepath.Join(dir, "in", "a"), "hello")

		change := httpapi.QueueChange{Spool: "out", Queue: "c@down", DryRun: true}
		if got, err := clientOf(t, n).DropQueue(t.Context(), change); err != nil || got.Files != 1 {
			t.Errorf("to drop: %+v, %v", got, err)
		}
		if got, err := clientOf(t, n).MoveQueue(t.Context(), change); err != nil || got.Files != 0 || got.Left != 1 {
			t.Errorf("to move by the rules: %+v, %v", got, err)
		}
		for to, want := range map[string]error{"c@c1": nil, "c@nobody": httpapi.ErrInvalid, "nobody@": httpapi.ErrInvalid, "c@down": httpapi.ErrInvalid} {
			change.To = to
			if got, err := clientOf(t, n).MoveQueue(t.Context(), change); !errors.Is(err, want) || err == nil && got.Files != 1 {
				t.Errorf("to move to %s: %+v, %v", to, got, err)
			}
		}
	})
}
