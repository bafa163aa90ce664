//go:build unix

package node

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// The page draws its arrow from Work.Outbox.
func TestWorkerWithResultsNamesItsOutboxAndCountsDroppedFiles(t *testing.T) {
	n, in := mustOpenForEach(t)
	nodetest.MustWrite(t, filepath.Join(in, "a"), "1")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	err := each.Run(ctx, t.Context(), each.Config{
		Inbox:      in,
		Out:        filepath.Join(in, "..", "out"),
		HasResults: true,
		Empty:      each.EmptyDrop,
		Command:    []string{"true"},
		Parallel:   1,
		Tries:      1,
		Report:     func(each.Result) { stop() },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.inboxes.Check(t.Context())
	for _, s := range n.Spools().Spools {
		if s.Kind == httpapi.KindInbox && (s.Work == nil || s.Work.Outbox != "out" || s.Work.Dropped != 1) {
			t.Errorf("got %+v", s.Work)
		}
	}
	mustTrace(t, n, "a", httpapi.StepDropped)
}
