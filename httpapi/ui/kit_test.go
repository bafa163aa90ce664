package ui

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/ui/uitest"
)

// mustOpen opens a watcher for the named nodes, or for all nodes if names is empty.
func mustOpen(t *testing.T, r *uitest.Relay, names ...string) *Watcher {
	t.Helper()
	return mustOpenWith(t, Config{Nodes: r.Addrs(names...)})
}

func mustOpenWith(t *testing.T, cfg Config) *Watcher {
	t.Helper()
	w, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	return w
}

// mustServe serves a watcher below /relay/ and returns that URL.
func mustServe(t *testing.T, w *Watcher) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/relay/", http.StripPrefix("/relay/", w.Handler()))
	srv := httptest.NewUnstartedServer(mux)
	srv.Config.WriteTimeout = keepAlive * 3 / 4 // must not apply to streams
	srv.Start()
	t.Cleanup(func() {
		_ = w.Close() // open streams would block srv.Close
		srv.Close()
	})
	return srv.URL + "/relay/"
}

// stream reads the event stream like a browser.
type stream struct {
	t        *testing.T
	pictures chan Picture
	last     Picture     // last picture that want checked
	lines    chan string // lines other than pictures; dropped when the channel is full
	end      func()
	ended    chan struct{}
}

// follow reads the events below base until the test ends or end is called.
func follow(t *testing.T, base string) *stream {
	t.Helper()
	resp, err := http.Get(base + "events")
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		t.Fatalf("events: %s", resp.Status)
	}
	s := &stream{
		t: t, pictures: make(chan Picture, 1024), lines: make(chan string, 64),
		end: func() { _ = resp.Body.Close() }, ended: make(chan struct{}),
	}
	t.Cleanup(s.end)
	go func() {
		defer close(s.ended)
		in := bufio.NewScanner(resp.Body)
		in.Buffer(nil, 1<<20)
		for in.Scan() {
			s.line(in.Text())
		}
	}()
	return s
}

func (s *stream) line(line string) {
	var p Picture
	data, is := strings.CutPrefix(line, "data: ")
	if is && strings.Contains(data, "nodes") && json.Unmarshal([]byte(data), &p) == nil {
		s.pictures <- p
		return
	}
	select {
	case s.lines <- line:
	default:
	}
}

// want waits for a picture for which mismatch returns "", and returns it. It checks the last
// picture first, because no new picture arrives while nothing changes.
func (s *stream) want(what string, mismatch func(Picture) string) Picture {
	s.t.Helper()
	limit := time.NewTimer(time.Minute)
	defer limit.Stop()
	for {
		state := mismatch(s.last)
		if state == "" {
			return s.last
		}
		select {
		case s.last = <-s.pictures:
		case <-s.ended:
			s.t.Fatalf("%s: the stream ended: %s", what, state)
		case <-limit.C:
			s.t.Fatalf("%s: %s", what, state)
		}
	}
}

// states returns a check of the node states. want has the form "n1 up, n2 down".
func states(want string) func(Picture) string {
	return func(p Picture) string {
		var has []string
		for _, n := range p.Nodes {
			has = append(has, n.Name+" "+string(n.State))
		}
		if got := strings.Join(has, ", "); got != want {
			return fmt.Sprintf("nodes: %s, want %s", got, want)
		}
		return ""
	}
}

// total returns a check of one flow's total.
func total(from, outbox, collector string, want uint64) func(Picture) string {
	return func(p Picture) string {
		for _, f := range p.Flows {
			if f.Node == from && f.Outbox == outbox && f.Collector == collector && f.Total == want {
				return ""
			}
		}
		return fmt.Sprintf("flows %+v, want %d from %s/%s to %s", p.Flows, want, from, outbox, collector)
	}
}

// within returns limit if BUCKET_RELAY_FULL=1 indicates that no other tests are running, and four
// times the limit otherwise.
func within(limit time.Duration) time.Duration {
	if os.Getenv("BUCKET_RELAY_FULL") == "1" {
		return limit
	}
	return 4 * limit
}
