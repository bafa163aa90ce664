package receiving

import (
	"context"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/config"
)

func TestOrderedWorkerNeedsEveryVersionOfAJob(t *testing.T) {
	behind := func(context.Context, string) transfer.Replacement { return transfer.ReplacesJobs }
	in := &Inboxes{cfg: Config{ReplacementBehind: behind}}
	for isNumbered, want := range map[bool]transfer.Replacement{false: transfer.ReplacesJobs, true: transfer.ReplacesNothing} {
		r := &role{cfg: config.Collector{Spool: t.TempDir(), Worker: true, IsOfWork: true, Numbered: isNumbered}}
		if got := in.replacement(t.Context(), r); got != want {
			t.Errorf("a worker with numbered: %t states %q, want %q", isNumbered, got, want)
		}
	}
}
