package sendcmd

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/send"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/spool"
)

// newSendProgress returns a sendProgress for the given files whose output is not a terminal.
func newSendProgress(out, err *bytes.Buffer, files ...string) *sendProgress {
	return &sendProgress{
		Call:    &cli.Call{Args: files, Stdout: out, Stderr: err},
		line:    console.NewLine(err),
		started: time.Now(),
		label:   httpapi.Catalog{}.Label,
		awaits:  func(send.Result) bool { return false },
	}
}

func TestSendPrintsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out, err bytes.Buffer
		s := newSendProgress(&out, &err, "a", "b")
		s.Expect(100 << 20)
		for range 6 {
			time.Sleep(time.Second)
			s.Moved(10 << 20)
		}
		if want := "0/2 files   50%  50 MiB of 100 MiB  10 MiB/s  5s left\n"; err.String() != want {
			t.Errorf("printed %q\nwant %q", err.String(), want)
		}
		s.printResult(send.Result{File: "a", Name: "a", Size: 10 << 20, Receipts: []spool.Receipt{{Collector: "k"}}, Took: 2 * time.Second})
		if want := "a -> k  10 MiB in 2.0s\n"; out.String() != want {
			t.Errorf("printed %q, want %q", out.String(), want)
		}
	})
}

func TestSendEscapesNames(t *testing.T) {
	var out, err bytes.Buffer
	s := newSendProgress(&out, &err, "a")
	s.printResult(send.Result{File: "a\x1b[2Jb\u202e", Errors: map[string]string{"": "no"}})
	s.Waits("c\r", "k", errors.New("busy"), time.Second)
	if want := "a\\x1b[2Jb\\u202e: not sent: no\nc\\r: k: busy; retrying in 1s\n"; err.String() != want {
		t.Errorf("printed %q, want %q", err.String(), want)
	}
}

// A zero rate, a restarted upload and a zero total must not cause a division by zero or a progress
// above 100%.
func TestSendProgressEdgeCases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out, err bytes.Buffer
		s := newSendProgress(&out, &err, "a")
		s.Moved(0)
		s.Expect(100)
		for _, n := range []int64{150, -150, -1, 101} {
			time.Sleep(5 * time.Second)
			s.Moved(n)
		}
		text := err.String()
		if strings.Count(text, "\n") != 4 || strings.Contains(text, "NaN") || strings.Contains(text, "Inf") || strings.Contains(text, "150%") {
			t.Errorf("printed %q", text)
		}
	})
}

func TestSendNamesTheNodeOfAFailingCollector(t *testing.T) {
	var out, err bytes.Buffer
	s := newSendProgress(&out, &err, "a")
	table := httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"c": {Collectors: []httpapi.ClusterCollector{{ID: "k", Node: "id"}}}}}
	s.label = httpapi.Catalog{CollectorNames: table.CollectorNames(map[string]string{"id": "lyon"})}.Label
	s.Waits("a", "k", errors.New("busy"), time.Second)
	s.printResult(send.Result{File: "a", Errors: map[string]string{"k": "busy"}})
	if want := "a: c on lyon: busy; retrying in 1s\na: c on lyon: not sent: busy\n"; err.String() != want {
		t.Errorf("printed %q, want %q", err.String(), want)
	}
}

func TestSendSuggestsTheTunnelOnceIfAProxyDeniesACollector(t *testing.T) {
	var stderr bytes.Buffer
	s := newSendProgress(new(bytes.Buffer), &stderr, "a.csv")
	s.suggestTunnel.Store(true)
	for i, err := range []error{errors.New("refused"), proxy.ErrDenied, proxy.ErrDenied} {
		s.Waits("a.csv", "c1", err, time.Second)
		if got := strings.Count(stderr.String(), "--tunnel"); got != min(i, 1) {
			t.Errorf("after attempt %d: %s", i+1, &stderr)
		}
	}
}
