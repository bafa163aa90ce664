package tables

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// idleSites has sites that each collect for the cluster shops and wait in a poll.
type idleSites struct {
	*fakeNetwork
	wakeUps, authorized atomic.Int64 // since the polls began to wait
	ended               sync.Map     // the time at which each poll ended, by site
}

func startIdleSites(t *testing.T, count int) *idleSites {
	s := &idleSites{fakeNetwork: newFakeNetwork(count)}
	h := admin.New(admin.Config{
		Authorize: func(_ *http.Request, right httpapi.Right, of string) error {
			if right == httpapi.RightFollow && of == httpapi.EveryCluster {
				s.authorized.Add(1)
			}
			if right == httpapi.RightDeliver || of == httpapi.EveryCluster {
				return httpapi.ErrForbidden
			}
			return nil
		},
		Identify: func(*http.Request) httpapi.Caller { return httpapi.Caller{Clusters: []string{"shops"}} },
	}, New(Config{Network: s, RecordContact: s.RecordContact}).Handlers())
	watch := func(query string) http.Header {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/v1/watch?"+query, nil))
		return w.Header()
	}
	for i := range count {
		site := fmt.Sprint("s", i)
		tag := watch("site=" + site).Get(httpapi.HeaderTag)
		go func() {
			watch("wait=1m&site=" + site + "&tag=" + tag)
			s.ended.Store(site, time.Now())
		}()
	}
	synctest.Wait()
	s.wakeUps.Store(0)
	s.authorized.Store(0)
	return s
}

// Table is called once for each wake-up of a poll.
func (s *idleSites) Table() (fsm.Table, <-chan struct{}) {
	s.wakeUps.Add(1)
	return s.fakeNetwork.Table()
}

// delayOf changes the collector of a site, and returns how long the site's poll took to end.
func (s *idleSites) delayOf(t *testing.T, site string) time.Duration {
	t.Helper()
	began := time.Now()
	s.put("shops", site, 1)
	<-time.After(time.Second)
	ended, ok := s.ended.Load(site)
	if !ok {
		t.Fatalf("the poll of %s has not ended", site)
	}
	return ended.(time.Time).Sub(began)
}

func TestBurstOfChangesIsCoalescedAndASingleChangeIsNot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const sites, changes, rest = 100, 200, 100 * restPerPoll
		s := startIdleSites(t, sites)
		for i := range changes {
			s.put("shops", fmt.Sprint("new", i), 1)
			<-time.After(rest / 20)
		}
		if got, limit := s.wakeUps.Load(), int64(sites*(changes/20+1)); got < sites || got > limit {
			t.Errorf("the polls woke up %d times, want %d to %d", got, sites, limit)
		}
		if got := s.authorized.Load(); got > 0 {
			t.Errorf("changes outside their views made the polls authorize %d times", got)
		}
		if got := s.delayOf(t, "s0"); got > rest {
			t.Errorf("the last change of a burst took %v, want at most %v", got, rest)
		}
		if got := s.delayOf(t, "s1"); got != 0 {
			t.Errorf("a single change took %v", got)
		}
	})
}
