package transfer

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestLoadHeader(t *testing.T) {
	load := spool.Load{Unread: 12, Running: 1, Finished: -3, StoppedFor: time.Minute, State: spool.ConsumerStopped}
	const text = "unread=12, running=1, finished=-3, stopped=60, state=stopped"
	if got := formatLoad(load); got != text {
		t.Errorf("got %q", got)
	}
	parse := func(text string) *spool.Load {
		return loadOf(&http.Response{Header: http.Header{headerWorker: {text}}})
	}
	for text, want := range map[string]spool.Load{
		text:               load,
		text + ", later=1": load,
		"unread=2000000000, running=0, finished=0, stopped=0, state=working": {Unread: maxStated, State: spool.ConsumerWorking},
	} {
		if got := parse(text); got == nil || *got != want {
			t.Errorf("%q: got %+v", text, got)
		}
	}
	for _, invalid := range []string{"", "unread=12", strings.Replace(text, "12", "-1", 1), strings.Replace(text, "60", "x", 1)} {
		if got := parse(invalid); got != nil {
			t.Errorf("%q: got %+v", invalid, got)
		}
	}
}

func TestLoadHeaderWithSlots(t *testing.T) {
	load := spool.Load{Running: 1, Slots: 8, Retrying: 2, State: spool.ConsumerWorking}
	const text = "unread=0, running=1, finished=0, stopped=0, state=working, slots=8, retrying=2"
	if got := formatLoad(load); got != text {
		t.Errorf("got %q", got)
	}
	parse := func(text string) *spool.Load {
		return loadOf(&http.Response{Header: http.Header{headerWorker: {text}}})
	}
	if got := parse(text + ", later=1"); got == nil || *got != load {
		t.Errorf("got %+v", got)
	}
	if got := parse(strings.Replace(text, "8", "-8", 1)); got != nil {
		t.Errorf("with negative slots: got %+v", got)
	}
}

// brokenWorker cannot read its disk.
type brokenWorker struct{}

func (brokenWorker) Load() (spool.Load, bool) { return spool.Load{}, false }

func (brokenWorker) Act(spool.WorkerAction, []string) (spool.WorkerReport, error) {
	return spool.WorkerReport{}, spool.ErrIO
}

func (brokenWorker) Inspect([]string) (spool.WorkerReport, error) {
	return spool.WorkerReport{}, spool.ErrIO
}

func TestBrokenWorkerIsStillAWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) { c.cfg.Worker = brokenWorker{} })
		_, header, _ := s.do(http.MethodPut, "/a", strings.NewReader("text"))
		if got := header.Get(headerWorker); !strings.HasSuffix(got, "state=failing") {
			t.Errorf("the receipt has the load %q", got)
		}
		_, err := newTestClient(t).Follow(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.Follow{})
		if err == nil || link.ErrorOf(err).Code != "unavailable" {
			t.Errorf("inspect: %v", err)
		}
		status, _, body := s.do(methodAsk, "/remove", strings.NewReader(""))
		wantProblem(t, status, body, 400, "bad-body")
	})
}

func TestLoadHeaderOfACache(t *testing.T) {
	load := spool.Load{State: spool.ConsumerWorking, Limit: 8, Receiving: 1, Tries: 10, Asking: 2}
	const text = "unread=0, running=0, finished=0, stopped=0, state=working, limit=8, receiving=1, tries=10, asking=2"
	if got := formatLoad(load); got != text {
		t.Errorf("got %q", got)
	}
	parse := func(text string) *spool.Load {
		return loadOf(&http.Response{Header: http.Header{headerWorker: {text}}})
	}
	if got := parse(text + ", later=1"); got == nil || *got != load {
		t.Errorf("got %+v", got)
	}
	if got := parse(strings.Replace(text, "=2", "=-2", 1)); got != nil {
		t.Errorf("with a negative count: got %+v", got)
	}
}

// askingWorker has a job that asks from a given time on.
type askingWorker struct{ from time.Time }

func (w askingWorker) Load() (spool.Load, bool) {
	load := spool.Load{State: spool.ConsumerWorking, Limit: 2, Tries: 1}
	if !time.Now().Before(w.from) {
		load.Asking = 1
	}
	return load, true
}

func (w askingWorker) Act(spool.WorkerAction, []string) (spool.WorkerReport, error) {
	return w.Inspect(nil)
}

func (w askingWorker) Inspect([]string) (spool.WorkerReport, error) {
	load, _ := w.Load()
	return spool.WorkerReport{Load: load}, nil
}

func TestAskingJobEndsAHeldPoll(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := askingWorker{from: time.Now().Add(maxAskingHold / 4)}
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) { c.cfg.Worker = w })
		load, _ := w.Load()
		client := newTestClient(t)
		for _, want := range []time.Duration{maxAskingHold / 4, maxAskingHold} { // the second poll begins while the job asks
			began := time.Now()
			report, err := client.Follow(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.Follow{Known: load, Hold: spool.MaxHold})
			if took := time.Since(began); err != nil || report.Load.Asking != 1 || took < want*9/10 || took > 2*want {
				t.Errorf("after %s: %+v, %v; want %s", took, report.Load, err, want)
			}
		}
	})
}

func TestWorkerHoldsARequestOnlyAsLongAsItsSenderWants(t *testing.T) {
	t.Parallel()
	for version, wrap := range map[string]func(http.Handler) http.Handler{
		"current": func(h http.Handler) http.Handler { return h },
		"0.12.0":  withoutFollow,
	} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				w := askingWorker{from: time.Now().Add(time.Hour)}
				collector := newTestCollector(newFakeInbox(t))
				collector.cfg.Worker = w
				checkHolds(t, serveHandler(t, wrap(collector)), w)
			})
		})
	}
}

func TestHoldThatItsSenderEndsIsNoWarning(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		w := askingWorker{from: time.Now().Add(time.Hour)}
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) {
			c.cfg.Worker = w
			c.cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		})
		load, _ := w.Load()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := newTestClient(t).Follow(ctx, link.Endpoint{Address: s.addr}, "cluster1", spool.Follow{Known: load, Hold: spool.MaxHold})
		time.Sleep(time.Second)
		synctest.Wait()
		if text := log.String(); err == nil || !strings.Contains(text, "level=DEBUG") || strings.Contains(text, "level=WARN") {
			t.Errorf("the request has ended with %v, and the log has:\n%s", err, text)
		}
	})
}

// withoutFollow makes a worker decline the request that version 0.12.0 lacks.
func withoutFollow(collector http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if actionOf(r) == pathFollow {
			r.URL.Path = "/not-offered"
		}
		collector.ServeHTTP(w, r)
	})
}

func checkHolds(t *testing.T, s *collectorServer, w Worker) {
	load, _ := w.Load()
	client := newTestClient(t)
	for hold, want := range map[time.Duration]time.Duration{0: 0, 3 * time.Second: 3 * time.Second, time.Minute: spool.MaxHold} {
		began := time.Now()
		report, err := client.Follow(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.Follow{Known: load, Hold: hold})
		if took := time.Since(began); err != nil || report.Load != load || (took-want).Abs() > 100*time.Millisecond {
			t.Errorf("a hold of %s has taken %s: %+v, %v", hold, took, report.Load, err)
		}
	}
}

func TestWorkerRejectsAnOrderThatIsUnknownOrNamesNoFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) { c.cfg.Worker = askingWorker{} })
		for code, f := range map[string]spool.Follow{
			"bad-header": {Order: "unknown", Keys: []string{"key"}},
			"bad-body":   {Order: spool.WorkerRemove},
		} {
			_, err := newTestClient(t).Follow(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", f)
			if err == nil || link.ErrorOf(err).Code != code {
				t.Errorf("%+v: got %v, want %s", f, err, code)
			}
		}
	})
}
