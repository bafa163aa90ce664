package sending

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestTakeoverForAnUnassignedQueue(t *testing.T) {
	t.Parallel()
	ids := slices.SortedFunc(slices.Values([]fsm.CollectorID{"a", "b"}), routing.Prefer("file"))
	for name, c := range map[string]struct {
		mode        fsm.Mode
		ownerErr    error
		other, want spool.Match // want is empty for a hold
		warns       bool
	}{
		"any inbox counts":      {mode: fsm.ModeOne, other: spool.MatchSize, want: spool.MatchSize},
		"only the owner counts": {mode: fsm.ModeKey, other: spool.MatchSize, want: spool.MatchNone},
		"an error holds":        {mode: fsm.ModeOne, ownerErr: &link.Error{Status: 503, Code: "unavailable"}, other: spool.MatchNone},
		"a dead inbox is logged": {
			mode: fsm.ModeOne, ownerErr: &link.Error{Code: link.CodeUnreachable}, other: spool.MatchNone, want: spool.MatchNone, warns: true,
		},
	} {
		var log strings.Builder
		asker := takeover{node: &Config{Network: staticNetwork{}}, log: slog.New(slog.NewTextHandler(&log, nil))}
		var calls int
		asker.query = func(_ context.Context, _ link.Endpoint, _ string, q spool.Takeover) (spool.Matches, error) {
			calls++
			if calls == 1 {
				return spool.Matches{}, c.ownerErr
			}
			return spool.Matches{Files: slices.Repeat([]spool.Match{c.other}, len(q.Files))}, nil
		}
		cluster := fsm.Cluster{Name: "c", Mode: c.mode, Collectors: []fsm.Collector{{ID: ids[0]}, {ID: ids[1]}}}
		var got spool.Match
		if matches, err := asker.askAll(t.Context(), cluster, []spool.Candidate{{Name: "file"}}); err == nil {
			got = matches.Files[0]
		}
		if got != c.want || (log.Len() > 0) != c.warns {
			t.Errorf("%s: got %q and the log %q", name, got, &log)
		}
	}
}
