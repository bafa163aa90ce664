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

// mustOpen opens a watcher of the relay's named nodes, of all for none.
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

// mustServe serves a watcher below /relay/ and returns the address of that.
func mustServe(t *testing.T, w *Watcher) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/relay/", http.StripPrefix("/relay/", w.Handler()))
	srv := httptest.NewUnstartedServer(mux)
	srv.Config.WriteTimeout = keepAlive * 3 / 4 // meant for answers, not for streams
	srv.Start()
	t.Cleanup(func() {
		_ = w.Close() // its streams would hold the server up
		srv.Close()
	})
	return srv.URL + "/relay/"
}

// stream is a viewer as a browser is one.
type stream struct {
	t        *testing.T
	pictures chan Picture
	last     Picture     // that want looked at
	lines    chan string // what is no picture; dropped when nobody reads
	end      func()
	ended    chan struct{}
}

// follow watches the events below base until the test ends or end is called.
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

// want waits for a picture of which wrong says nothing, and returns it. It may be the
// one that was wanted before: no other comes while nothing changes.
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

// states says what is wrong with the states of the nodes: want is like "n1 up, n2 down".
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

// total says what is wrong with the files that took a way so far.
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

// within is a limit that a test holds itself to: exact where BUCKET_RELAY_FULL=1 says
// that it has the machine to itself, and four times as wide beside other tests.
func within(limit time.Duration) time.Duration {
	if os.Getenv("BUCKET_RELAY_FULL") == "1" {
		return limit
	}
	return 4 * limit
}
