package receiving

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

func TestEachWithItsOwnDirectoryOfResultsReplacesCopiedJobs(t *testing.T) {
	behind := func(context.Context, string) transfer.Replacement { return transfer.ReplacesNothing }
	in := &Inboxes{cfg: Config{ReplacementBehind: behind}}
	for rule, want := range map[each.EmptyRule]transfer.Replacement{
		each.EmptyFail: transfer.ReplacesCopiedJobs,
		each.EmptyDrop: transfer.ReplacesNothing,
	} {
		r := &role{cfg: config.Collector{Spool: t.TempDir(), Worker: true}}
		if err := os.WriteFile(filepath.Join(r.cfg.Spool, "a"), []byte("a"), 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		err := each.Run(ctx, t.Context(), each.Config{
			Inbox:      r.cfg.Spool,
			Out:        t.TempDir(),
			HasResults: true,
			Empty:      rule,
			Command:    []string{"cp", "{}", "{result}"},
			Parallel:   1,
			Tries:      1,
			Report:     func(each.Result) { stop() },
		})
		stop()
		if got := in.replacement(t.Context(), r); err != nil || got != want {
			t.Errorf("with --empty %s, the worker states %q, want %q: %v", rule, got, want, err)
		}
	}
}
