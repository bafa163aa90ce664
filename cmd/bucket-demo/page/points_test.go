package page

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// at returns a report for the given Unix time.
func at(second int, host string, seq uint64) Report {
	return Report{Host: host, Seq: seq, Time: time.Unix(int64(second), 0).UTC(), Load: [3]float64{float64(second)}}
}

func TestReportWireFormat(t *testing.T) {
	t.Parallel()
	r := Report{"h", 123, time.Date(2026, 11, 26, 6, 45, 1, 123e6, time.UTC), [3]float64{0.1, 0.2, 0.3}, 0}
	raw, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"host":"h","seq":123,"time":"2026-11-26T06:45:01.123Z","load":[0.1,0.2,0.3]}`
	if string(raw) != want {
		t.Errorf("%s\nwant %s", raw, want)
	}
}

func TestPointsAreSortedAndUnique(t *testing.T) {
	t.Parallel()
	p := NewPoints()
	for _, c := range []struct {
		report Report
		isNew  bool
	}{
		{at(2, "h", 2), true}, {at(4, "h", 4), true}, {at(3, "h", 3), true}, {at(3, "h", 3), false},
		{at(9, "h", 2), false}, {at(3, "g", 3), true}, {at(1, "h", 1), true},
		{Report{Host: "h", Seq: 9, Load: [3]float64{math.NaN()}}, false},
	} {
		if got := p.Add(c.report); got != c.isNew {
			t.Errorf("Add(%+v) = %v", c.report, got)
		}
	}
	want := []Report{at(1, "h", 1), at(2, "h", 2), at(3, "g", 3), at(3, "h", 3), at(4, "h", 4)}
	if diff := cmp.Diff(want, p.reports); diff != "" {
		t.Errorf("reports (-want +got):\n%s", diff)
	}
}

func TestPointsKeepTheNewest(t *testing.T) {
	t.Parallel()
	p := NewPoints()
	for i := range Kept + 5 {
		p.Add(at(10+i, "h", uint64(i)))
	}
	if p.Add(at(1, "h", 1000)) {
		t.Error("a full list accepted a report older than all its reports")
	}
	got := p.reports
	if len(got) != Kept || got[0].Seq != 5 {
		t.Errorf("%d reports from %d on", len(got), got[0].Seq)
	}
}

// After the clock is set back, reports from the future do not displace new reports.
func TestPointsRecoverFromAClockSetBack(t *testing.T) {
	t.Parallel()
	p := NewPoints()
	now := time.Unix(10_000, 0)
	if p.add(at(10_061, "h", 0), now) || !p.add(at(9_998, "h", 0), now) {
		t.Error("want a past report accepted and a report more than a minute ahead rejected")
	}
	p.add(at(9_999, "h", 1), now)
	p.add(at(20_000, "h", 2), now.Add(10_000*time.Second))
	if !p.add(at(10_000, "h", 3), now) {
		t.Error("a report was rejected after the clock was set back")
	}
	if diff := cmp.Diff([]Report{at(9_998, "h", 0), at(9_999, "h", 1), at(10_000, "h", 3)}, p.reports); diff != "" {
		t.Errorf("reports (-want +got):\n%s", diff)
	}
}

func TestReportValidate(t *testing.T) {
	t.Parallel()
	now := time.Unix(10_000, 0)
	for _, c := range []struct {
		report Report
		valid  bool
	}{
		{Report{Time: now}, true},
		{Report{Time: now, Load: [3]float64{0, 1e6, 0.5}}, true},
		{Report{Load: [3]float64{1, 1, 1}}, false},
		{Report{Time: now, Load: [3]float64{1, -1, 1}}, false},
		{Report{Time: now, Load: [3]float64{1, 1, 1.7e308}}, false},
		{Report{Time: now, Load: [3]float64{math.NaN(), 1, 1}}, false},
	} {
		if err := c.report.Validate(); (err == nil) != c.valid {
			t.Errorf("Validate(%+v) = %v", c.report, err)
		}
	}
}

// readEvent returns the name and data of the next event.
func readEvent(t *testing.T, in *bufio.Reader) (event, data string) {
	t.Helper()
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		line = strings.TrimSuffix(line, "\n")
		if v, ok := strings.CutPrefix(line, "event: "); ok {
			event = v
		}
		if v, ok := strings.CutPrefix(line, "data: "); ok {
			data = v
		}
		if line == "" && data != "" {
			return event, data
		}
	}
}

func TestStreamStartsWithStoredReports(t *testing.T) {
	t.Parallel()
	p := NewPoints()
	srv := httptest.NewServer(p)
	defer srv.Close()
	defer srv.CloseClientConnections()
	for _, want := range []struct{ clock, points string }{
		{`"silent_s":-1\.000}`, `[]`},
		{`"silent_s":[0-9]`, `[{"host":"h","seq":1,"time":"1970-01-01T00:00:01Z","load":[1,0,0]}]`},
	} {
		resp, err := http.Get(srv.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		if typ := resp.Header.Get("Content-Type"); typ != "text/event-stream" {
			t.Errorf("type: %s", typ)
		}
		in := bufio.NewReader(resp.Body)
		if event, data := readEvent(t, in); event != "clock" || !regexp.MustCompile(want.clock).MatchString(data) {
			t.Errorf("first: %s %s, want %s", event, data, want.clock)
		}
		if event, data := readEvent(t, in); event != "points" || data != want.points {
			t.Errorf("second: %s %s, want %s", event, data, want.points)
		}
		if p.Add(at(1, "h", 1)) {
			readEvent(t, in)
			if event, data := readEvent(t, in); event != "points" || data != `[{"host":"h","seq":1,"time":"1970-01-01T00:00:01Z","load":[1,0,0]}]` {
				t.Errorf("after a report: %s %s", event, data)
			}
		}
	}
}

// streamRecorder is a ResponseWriter for streams. If stuck is not nil, Write blocks until stuck is
// closed.
type streamRecorder struct {
	header http.Header
	mu     sync.Mutex
	got    bytes.Buffer
	stuck  chan struct{}
}

func (w *streamRecorder) Header() http.Header { return w.header }
func (w *streamRecorder) WriteHeader(int)     {}
func (w *streamRecorder) Flush()              {}
func (w *streamRecorder) Write(b []byte) (int, error) {
	if w.stuck != nil {
		<-w.stuck
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.got.Write(b)
}

// A blocked viewer delays no other viewer, and catches up with the next event.
func TestSlowViewerDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := NewPoints()
		slow := &streamRecorder{header: http.Header{}, stuck: make(chan struct{})}
		fast := &streamRecorder{header: http.Header{}}
		for _, w := range []*streamRecorder{slow, fast} {
			go p.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/events", nil))
		}
		synctest.Wait()
		for i := range 50 {
			p.Add(at(i, "h", uint64(i)))
			synctest.Wait()
		}
		close(slow.stuck)
		synctest.Wait()
		if n, m := strings.Count(fast.got.String(), "event: points\n"), strings.Count(slow.got.String(), "event: points\n"); n != 51 || m != 2 {
			t.Errorf("the fast viewer got %d events and the slow viewer %d, want 51 and 2", n, m)
		}
		if !strings.Contains(slow.got.String(), `"seq":49,`) {
			t.Error("the slow viewer lacks the newest report")
		}
	})
}

func TestStreamIsKeptAliveAndEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := NewPoints()
		w := &streamRecorder{header: http.Header{}}
		ctx, cancel := context.WithCancel(t.Context())
		go p.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/events", nil))
		<-time.After(25 * time.Second)
		synctest.Wait()
		if n := strings.Count(w.got.String(), "event: clock\n"); n != 3 {
			t.Errorf("got %d events in 25 s, want 3", n)
		}
		cancel()
		synctest.Wait()
		if len(p.viewers) != 0 {
			t.Error("the viewer was not removed")
		}
	})
}

func TestStreamLimitsViewers(t *testing.T) {
	t.Parallel()
	p := NewPoints()
	for range maxViewers {
		p.viewers <- struct{}{}
	}
	rec := httptest.NewRecorder()
	p.ServeHTTP(rec, httptest.NewRequest("GET", "/events", nil))
	if rec.Code != http.StatusServiceUnavailable || !strings.Contains(rec.Body.String(), "too many") {
		t.Errorf("%d %s", rec.Code, rec.Body)
	}
}

// The server's read and write timeouts do not end the stream.
func TestStreamIgnoresServerTimeouts(t *testing.T) {
	t.Parallel()
	p := NewPoints()
	srv := httptest.NewUnstartedServer(p)
	srv.Config.ReadTimeout, srv.Config.WriteTimeout = 2*time.Second, 2*time.Second
	srv.Start()
	defer srv.Close()
	defer srv.CloseClientConnections()
	resp, err := http.Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	in := bufio.NewReader(resp.Body)
	readEvent(t, in)
	readEvent(t, in)
	<-time.After(3 * time.Second)
	for i := range 2 {
		p.Add(at(i, "h", uint64(i)))
		readEvent(t, in)
		if event, data := readEvent(t, in); event != "points" || !strings.Contains(data, fmt.Sprintf(`"seq":%d`, i)) {
			t.Errorf("%s %s", event, data)
		}
	}
}
