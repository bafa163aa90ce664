package sending

import (
	"io"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
)

func TestRemovingExpiredPausesKeepsConcurrentOnes(t *testing.T) {
	t.Parallel()
	p, err := openPauses(t.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var adding, ending sync.WaitGroup
	for i := range 20 {
		adding.Go(func() {
			if err := p.add(httpapi.Pause{Kind: httpapi.PauseCollector, Name: strconv.Itoa(i)}); err != nil {
				t.Error(err)
			}
		})
	}
	over := make(chan struct{})
	ending.Go(func() {
		for {
			select {
			case <-over:
				return
			default:
				p.removeExpired()
			}
		}
	})
	adding.Wait()
	close(over)
	ending.Wait()
	if all := p.all(); len(all) != 20 {
		t.Errorf("%d of 20 pauses are left", len(all))
	}
}

func TestOutboxStaysPausedWhileAReloadRemovesIt(t *testing.T) {
	t.Parallel()
	o, h := newAdmin(t, io.Discard)
	if _, err := apitest.NewClient(t, h).Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "out"}); err != nil {
		t.Fatal(err)
	}
	o.dirs.setConfiguration(nil) // as Reload does before it closes an outbox
	o.Router.route()
	queues := o.Statuses()[0].Queues
	if i := slices.IndexFunc(queues, func(q delivery.QueueStatus) bool { return q.Collector == "c1" }); i < 0 || queues[i].State != delivery.StatePaused {
		t.Errorf("the queue is not paused: %+v", queues)
	}
}
