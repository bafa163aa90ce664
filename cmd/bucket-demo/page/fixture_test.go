package page

import (
	"math"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"
)

// fixture serves the page with three fake nodes. It generates four reports per second unless it is
// paused.
type fixture struct {
	t      *testing.T
	addr   string
	relay  *fakeNodes
	points *Points
	cut    func() // closes all client connections

	mu        sync.Mutex
	playing   bool
	rejecting bool           // stream requests get 503
	muted     bool           // streams open but send nothing
	opened    map[string]int // number of requests by path
	seq       uint64
}

// newFixture starts a fixture with the given node names.
func newFixture(t *testing.T, names ...string) *fixture {
	t.Helper()
	s := &fixture{t: t, relay: newFakeNodes(t, names), points: NewPoints(), playing: true, opened: map[string]int{}}
	relay, err := NewRelay(s.relay.addrs)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", Handler())
	mux.Handle("/events", s.points)
	mux.Handle("/relay/", http.StripPrefix("/relay", relay))
	srv := httptest.NewServer(s.gate(mux))
	s.cut = srv.CloseClientConnections
	s.addr = srv.URL + "/"
	begin := time.Now().Add(-60 * time.Second)
	for range 60 {
		s.report(begin.Add(time.Duration(s.seq) * time.Second))
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { s.play(done) })
	t.Cleanup(func() {
		close(done)
		wg.Wait()
		relay.Close()
		srv.CloseClientConnections() // muted streams do not end by themselves
		srv.Close()
	})
	return s
}

// play generates reports until done is closed.
func (s *fixture) play(done chan struct{}) {
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		s.mu.Lock()
		playing := s.playing
		s.mu.Unlock()
		if playing {
			s.report(time.Now())
		}
	}
}

func (s *fixture) report(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seq++
	x := float64(at.UnixMilli()) / 1000
	s.points.Add(Report{Host: "host", Seq: s.seq, Time: at, Load: [3]float64{
		0.9 + 0.35*math.Sin(x/4) + 0.12*math.Sin(x*1.3), 0.75 + 0.12*math.Sin(x/9), 0.55 + 0.03*math.Sin(x/20),
	}})
}

func (s *fixture) pause(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.playing = !on
}

// gate counts stream requests, and rejects or mutes them as configured.
func (s *fixture) gate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/events" {
			s.mu.Lock()
			s.opened[r.URL.Path]++
			rejecting, muted := s.rejecting, s.muted
			s.mu.Unlock()
			switch {
			case rejecting:
				http.Error(w, "refused by the test", http.StatusServiceUnavailable)
				return
			case muted:
				w.Header().Set("Content-Type", "text/event-stream")
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func (s *fixture) reject(on bool) {
	s.mu.Lock()
	s.rejecting = on
	s.mu.Unlock()
	if on {
		s.cut()
	}
}

// mute closes the open streams and makes new streams silent.
func (s *fixture) mute() {
	s.mu.Lock()
	s.muted = true
	s.mu.Unlock()
	s.cut()
}

// requests returns the number of requests for a stream.
func (s *fixture) requests(path string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened[path]
}

// viewerCount returns the number of open report streams.
func (s *fixture) viewerCount() int {
	return len(s.points.viewers)
}
