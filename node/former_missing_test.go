package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

func TestMissingFormerOutboxIsReported(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"restore", "dismiss"} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			const rules = "[ { match: '', cluster: c } ]"
			dir := t.TempDir()
			cfg := relayConfig(t, dir, "[ { match: '', cluster: nobody } ]")
			out, old, hidden := filepath.Join(dir, "out"), filepath.Join(dir, "old"), filepath.Join(dir, "hidden")
			n := mustOpen(t, cfg)
			mustWrite(t, filepath.Join(out, "a"), "1")
			if err := errors.Join(os.Rename(out, old), os.Mkdir(out, 0o750)); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the former outbox is recorded", func() (bool, string) {
				return len(mustIndex[any](t, cfg.DataDir, datadir.FormersFile, "outboxes").All()) == 1, ""
			})
			// Another directory takes its path, as after a mount.
			if err := errors.Join(n.Close(), os.Rename(old, hidden), os.Mkdir(old, 0o750)); err != nil {
				t.Fatal(err)
			}
			for range 2 { // the report survives a further restart
				n = mustOpen(t, relayConfigAgain(t, dir, rules))
				n.outboxes.Check()
				s := n.Spools().Spools[0]
				if s.Status != httpapi.StatusStuck || !strings.Contains(s.Reason, "cannot be found") || !strings.Contains(s.Remedy, datadir.FormersFile) {
					t.Fatalf("%+v", s)
				}
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
			}
			var err error
			if remedy == "restore" {
				err = errors.Join(os.Remove(old), os.Rename(hidden, old))
			} else {
				err = os.Remove(filepath.Join(cfg.DataDir, datadir.FormersFile))
			}
			if err != nil {
				t.Fatal(err)
			}
			n = mustOpen(t, relayConfigAgain(t, dir, rules))
			n.outboxes.Check()
			if remedy == "restore" {
				arrives(t, n, filepath.Join(dir, "in", "a"), "1")
			}
			eventually(t, "the outbox is ok", func() (bool, string) {
				s := n.Spools().Spools[0]
				return s.Status == httpapi.StatusOK, fmt.Sprintf("%+v", s)
			})
		})
	}
}
