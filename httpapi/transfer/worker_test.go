package transfer

import (
	"net/http"
	"strings"
	"testing"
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

func TestBrokenWorkerIsStillAWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) { c.cfg.Worker = brokenWorker{} })
		_, header, _ := s.do(http.MethodPut, "/a", strings.NewReader("text"))
		if got := header.Get(headerWorker); !strings.HasSuffix(got, "state=failing") {
			t.Errorf("the receipt has the load %q", got)
		}
		_, err := newTestClient(t).Act(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.WorkerInspect, nil)
		if err == nil || link.ErrorOf(err).Code != "unavailable" {
			t.Errorf("inspect: %v", err)
		}
		status, _, body := s.do(methodAsk, "/remove", strings.NewReader(""))
		wantProblem(t, status, body, 400, "bad-body")
	})
}
