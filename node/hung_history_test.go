package node

import (
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/status/query"
)

// soleMember is a network without other nodes.
type soleMember struct{ query.Network }

func (soleMember) Others() (others []network.Other, oneIsEnough bool) { return nil, false }
func (soleMember) RetiredInboxes() []network.RetiredInbox             { return nil }
func (soleMember) Sites() []httpapi.Site                              { return nil }

func TestHungDiskOfTheQueriedNodeIsAGap(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		hang := func() int64 {
			<-t.Context().Done()
			return math.MaxInt64
		}
		hung, err := history.Open(history.Config{Dir: dir, LimitBytes: 1 << 20, FreeBytes: hang, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := hung.Close(); err != nil {
				t.Error(err)
			}
		})
		own := query.HistoryReader{Name: "n1", NodeID: "n1", History: hung, NodeNames: func() map[string]string { return nil }}
		all, nodes := query.New(query.Config{Network: soleMember{}}).History(own).Deliveries(t.Context(), httpapi.HistoryFilter{})
		if got := slices.Collect(all); len(got) > 0 || !strings.Contains(nodes()[0].Gap, "check the disk of its data_dir") {
			t.Errorf("got %+v from %+v", got, nodes())
		}
	})
}
