package send

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// slowLink takes a second for each request, and records the number of its files.
type slowLink struct {
	link.Link
	isNear bool

	mu       sync.Mutex
	requests []int
}

func (l *slowLink) Capabilities() link.Capabilities {
	return link.Capabilities{Known: true, Batches: true}
}

func (l *slowLink) Path() link.Path { return link.Path{Near: l.isNear} }

func (l *slowLink) Send(_ context.Context, offers []link.Offer) (results []spool.Result) {
	l.mu.Lock()
	l.requests = append(l.requests, len(offers))
	l.mu.Unlock()
	time.Sleep(time.Second)
	for _, o := range offers {
		results = append(results, spool.Result{Receipt: spool.Receipt{ID: o.Key}})
	}
	return results
}

func TestSmallFilesShareTheNextRequestOfANearLink(t *testing.T) {
	for what, c := range map[string]struct {
		size     int64
		isNear   bool
		requests []int
	}{
		"small":   {maxBatchedSize, true, []int{1, 3}},
		"large":   {maxBatchedSize + 1, true, []int{1, 1, 1, 1}},
		"distant": {1, false, []int{1, 1, 1, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			slow := &slowLink{isNear: c.isNear}
			l := newBatchingLink(slow, 1)
			var wg sync.WaitGroup
			for i := range 4 {
				wg.Go(func() {
					o := link.Offer{Arrival: spool.Arrival{Key: fmt.Sprint(i), Size: c.size}}
					if r := l.sendOne(t.Context(), o); r.Receipt.ID != o.Key {
						t.Errorf("%s: file %s has got the result %+v", what, o.Key, r)
					}
				})
				synctest.Wait()
			}
			wg.Wait()
			if !slices.Equal(slow.requests, c.requests) {
				t.Errorf("%s: the requests have had %v files, want %v", what, slow.requests, c.requests)
			}
		})
	}
}

func TestFilesInFlightDependOnParallel(t *testing.T) {
	for parallel, want := range map[int]int64{1: 1, 2: 128, 4: maxOpenFiles, 100: maxOpenFiles} {
		s := &Sender{cfg: Config{Parallel: parallel}, links: map[link.Endpoint]*batchingLink{{}: newBatchingLink(&slowLink{isNear: true}, parallel)}}
		inFlight := func(size int64) int64 { return int64(parallel) * filesPerRequest / s.weightOf(size) }
		if small, large := inFlight(1), inFlight(maxBatchedSize+1); small != want || large != int64(parallel) {
			t.Errorf("--parallel %d allows %d small or %d large files", parallel, small, large)
		}
		s.failingSince = map[fsm.CollectorID]time.Time{"a": time.Now()}
		if n := inFlight(1); n != int64(parallel) {
			t.Errorf("--parallel %d allows %d files while a collector fails", parallel, n)
		}
	}
}

func TestManySmallFilesGetTheirOwnReceipts(t *testing.T) {
	t.Parallel()
	c := newInboxCollector(t, "a")
	var contents []string
	for i := range 300 {
		contents = append(contents, fmt.Sprint("order ", i))
	}
	s := mustOpen(t, httpapi.Cluster{Mode: fsm.ModeAll, Collectors: []httpapi.ClusterCollector{c.member()}}, time.Minute)
	s.cfg.Parallel = 4
	progress := &byteCounter{}
	s.Send(t.Context(), writeFiles(t, contents...), progress, func(r Result) {
		content, err := os.ReadFile(filepath.Join(c.dir, r.Name))
		if err != nil || string(content) != contents[r.number] || !r.Arrived() || r.Receipts[0].Name != r.Name {
			t.Errorf("%+v has arrived as %q, %v", r, content, err)
		}
	})
	if expected, moved := progress.expected.Load(), progress.moved.Load(); expected != moved {
		t.Errorf("%d of %d bytes were reported", moved, expected)
	}
}
