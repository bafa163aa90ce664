package transfer

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func pauseCollector(c *Collector) {
	c.cfg.Pause = func() (httpapi.Pause, bool) { return httpapi.Pause{By: "ops", Why: "new disk"}, true }
}

func TestPausedCollectorRejectsEveryKindOfUpload(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var log strings.Builder
		in := newFakeInbox(t)
		collector := newTestCollector(in)
		pauseCollector(collector)
		collector.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		collector.cfg.OpenBase = func(spool.Arrival) (spool.Base, error) { return nil, errors.ErrUnsupported }
		collector.cfg.TakeOver = func(spool.Takeover) (spool.Matches, error) { return spool.Matches{}, nil }
		s := serveHandler(t, collector)
		client, to := newTestClient(t), link.Endpoint{Address: s.addr}
		id, _ := spool.ParseID(testID) // it is valid
		_, err := client.TakeOver(t.Context(), to, "", spool.Takeover{Outbox: id.Spool})
		failures := []error{err, client.Ping(t.Context(), to)}
		for _, size := range []int{1, 5 << 20} {
			_, err := client.Put(t.Context(), to, offerOf("a", bytesOf(size)))
			failures = append(failures, err)
		}
		results, err := client.PutBatch(t.Context(), to, offers(300, 8<<10))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range results {
			failures = append(failures, r.Err)
		}
		for _, err := range failures {
			if e := mustLinkError(t, err, link.Refused, link.CodePaused); e.Cause() != "paused by ops: new disk" {
				t.Fatalf("the cause is %q", e.Cause())
			}
		}

		status, _, body := s.do(http.MethodPatch, "/a", strings.NewReader("rest"), headerKey, "k", "Content-Type", partialType, headerOffset, "3", headerComplete, "?1")
		wantProblem(t, status, body, http.StatusServiceUnavailable, "unavailable")
		patched := httptest.NewRecorder()
		collector.ServeHTTP(patched, httptest.NewRequest(methodPatched, "/a", nil))
		wantProblem(t, patched.Code, patched.Body.Bytes(), http.StatusServiceUnavailable, "unavailable")
		if len(in.arrivals) > 0 || log.Len() > 0 {
			t.Errorf("%d files have reached the inbox; log: %s", len(in.arrivals), log.String())
		}
	})
}

// The Node.js uploader deletes a file whatever the response is.
func TestPausedCollectorKeepsTheFilesOfTheLegacyUploader(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var log strings.Builder
		in := newFakeInbox(t)
		s := serveCollector(t, in, func(c *Collector) {
			pauseCollector(c)
			c.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		for name, header := range map[string]string{"legacy": "", "curl": "User-Agent: curl\r\n"} {
			head := "PUT /" + name + " HTTP/1.1\r\nHost: b\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n" + header
			conn := wiretest.Dial(t, s.addr)
			if _, err := conn.Write(escapeLegacyRequest([]byte(head + "\r\n2\r\nhi\r\n0\r\n\r\n"))); err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			if _, isPublished := in.file(name); isPublished != (name == "legacy") {
				t.Errorf("%s: published is %t", name, isPublished)
			}
		}
		if !strings.Contains(log.String(), "stop that uploader") {
			t.Errorf("log: %s", log.String())
		}
	})
}
