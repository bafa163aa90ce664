package transfer

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// everyState returns a value for fakeInbox.states that gives every file the same state.
func everyState(p spool.Processing) func([]string) ([]spool.Processing, error) {
	return func(keys []string) ([]spool.Processing, error) {
		return slices.Repeat([]spool.Processing{p}, len(keys)), nil
	}
}

func TestQueryReturnsStatesInTheOrderOfTheCaller(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		keys := append(idsEvery(link.MaxAsk-3, time.Second), "order-1", spool.ID{Epoch: 1, Seq: 1}.String(), "order-1")
		slices.Reverse(keys)
		all := []spool.Processing{pending, pending, processed, failed, {State: spool.ProcessingUnknown}, {State: spool.ProcessingDiscarded}}
		stateOf := func(key string) spool.Processing { return all[slices.Index(keys, key)%len(all)] }
		in := newFakeInbox(t)
		in.states = func(scoped []string) (states []spool.Processing, _ error) {
			for _, key := range scoped {
				if key != spool.ScopedKey("token1", spool.BareKey(key)) {
					t.Errorf("the inbox got %q without the scope of the request", key)
				}
				states = append(states, stateOf(spool.BareKey(key)))
			}
			return states, nil
		}
		s := serveCollector(t, in, func(c *Collector) { c.cfg.KeyScope = func(*http.Request) string { return "token1" } })
		states, err := newTestClient(t).Ask(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", keys)
		if err != nil || len(states) != len(keys) {
			t.Fatalf("got %d states, %v", len(states), err)
		}
		for i, key := range keys {
			if states[i] != stateOf(key) {
				t.Fatalf("%s is %v, want %v", key, states[i], stateOf(key))
			}
		}
	})
}

func TestCollectorRejectsQuery(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		failing := func(err error) func(*Collector, *fakeInbox) {
			return func(_ *Collector, in *fakeInbox) {
				in.states = func([]string) ([]spool.Processing, error) { return []spool.Processing{processed}, err }
			}
		}
		for name, c := range map[string]struct {
			change func(*Collector, *fakeInbox)
			status int
			code   string
		}{
			"no right": {func(c *Collector, _ *fakeInbox) {
				c.cfg.Authorize = func(_ *http.Request, right httpapi.Right, cluster string) error {
					if right == httpapi.RightDeliver && cluster == "cluster1" {
						return httpapi.ErrForbidden
					}
					return nil
				}
			}, 403, link.CodeForbidden},
			"another network":   {func(c *Collector, _ *fakeInbox) { c.cfg.Network = func() string { return "other" } }, 409, "wrong-collector"},
			"another collector": {func(c *Collector, _ *fakeInbox) { c.cfg.ID = "c2" }, 409, "wrong-collector"},
			"another cluster":   {func(c *Collector, _ *fakeInbox) { c.cfg.Cluster = "other" }, 409, "wrong-cluster"},
			"setting is off":    {func(_ *Collector, in *fakeInbox) { in.states = nil }, 405, link.CodeNotAcknowledged},
			"inbox is not open": {func(_ *Collector, in *fakeInbox) { in.states, in.knowsErr = nil, spool.ErrIO }, 503, "unavailable"},
			"disk error":        {failing(spool.ErrIO), 503, "unavailable"},
			"full disk":         {failing(spool.ErrFull), 503, "unavailable"},
			"other error":       {failing(errors.New("x")), 503, "unavailable"},
			"missing state":     {failing(nil), 503, "unavailable"},
			"invalid state":     {func(_ *Collector, in *fakeInbox) { in.states = everyState(spool.Processing{}) }, 503, "unavailable"},
		} {
			in := newFakeInbox(t)
			in.states = everyState(processed)
			s := serveCollector(t, in, func(collector *Collector) {
				collector.cfg.Network = func() string { return "net" }
				c.change(collector, in)
			})
			states, err := newTestClient(t).Ask(t.Context(), link.Endpoint{Address: s.addr, Network: "net", Collector: "c1"}, "cluster1", []string{"a", "b"})
			if err == nil || states != nil || link.ErrorOf(err).Status != c.status || link.ErrorOf(err).Code != c.code {
				t.Errorf("%s: got %v, %v; want %d %s", name, states, err, c.status, c.code)
			}
		}
	})
}

func TestCollectorRejectsInvalidQueryBody(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.states = everyState(processed)
		s := serveCollector(t, in, nil)
		status, _, body := s.do(methodAsk, "/", strings.NewReader("order-1"))
		wantProblem(t, status, body, 400, "bad-body")
		status, _, body = s.do(methodAsk, "/", bytes.NewReader(make([]byte, maxQueryBytes+1)))
		wantProblem(t, status, body, 413, "too-large")
	})
}

func TestOnlyACollectorCanDeclineAQuery(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		page := map[string]string{"Content-Type": "text/html"}
		for name, c := range map[string]struct {
			status int
			header map[string]string
			body   string
			member bool
			code   string
		}{
			"without processed":     {405, nil, string(mustJSON(t, httpapi.ProblemOf(httpapi.ErrMethod))), true, link.CodeNotAcknowledged},
			"Node.js collector":     {400, nil, "", false, link.CodeNotAcknowledged},
			"empty 400 of a proxy":  {400, nil, "", true, link.CodeQueryBlocked},
			"405 of a proxy":        {405, page, "<h1>Not Allowed</h1>", false, link.CodeQueryBlocked},
			"501 of a proxy":        {501, page, "", false, link.CodeQueryBlocked},
			"403 of a firewall":     {403, page, "denied", false, link.CodeQueryBlocked},
			"foreign problem":       {405, nil, `{"code":"method"}`, false, link.CodeQueryBlocked},
			"foreign code":          {502, nil, `{"code":"not-acknowledged"}`, false, httpapi.CodeNoProblem},
			"collector is down":     {502, page, "", false, httpapi.CodeNoProblem},
			"redirect":              {302, map[string]string{"Location": "/login"}, "", false, link.CodeRedirect},
			"page":                  {200, page, "processed", false, link.CodeBadStates},
			"empty success":         {200, map[string]string{"Content-Type": statesType}, "", false, link.CodeBadStates},
			"success without state": {204, map[string]string{"Content-Type": statesType}, "", false, link.CodeBadStates},
		} {
			to := respondingWith(t, c.status, c.header, []byte(c.body))
			if c.member {
				to.Network, to.Collector = "net", "c1"
			}
			if states, err := newTestClient(t).Ask(t.Context(), to, "", []string{"a"}); err == nil || states != nil || link.ErrorOf(err).Code != c.code {
				t.Errorf("%s: got %v, %v; want %s", name, states, err, c.code)
			}
		}
	})
}

func TestInvalidQueryIsNotSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, keys := range [][]string{nil, {""}, {"a\x00b"}, idsEvery(link.MaxAsk+1, time.Second)} {
			_, err := newTestClient(t).Ask(t.Context(), link.Endpoint{}, "", keys)
			wantLinkError(t, err, link.Permanent, link.CodeBadOffer)
		}
	})
}

func TestQueryIsRepeatedWhenAReusedConnectionBreaks(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.states = everyState(pending)
		collector, requests := newTestCollector(in), atomic.Int32{}
		to := serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) == 2 {
				_, _ = io.Copy(io.Discard, r.Body)
				panic(http.ErrAbortHandler)
			}
			collector.ServeHTTP(w, r)
		})
		client := newTestClient(t)
		for range 2 {
			if _, err := client.Ask(t.Context(), to, "", []string{"a"}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The conformance suite covers the other responses with a receipt.
func TestResumedUploadAndHeadAskToRetain(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, want := range []string{"", acknowledgeProcessed} {
			in := newFakeInbox(t)
			if want != "" {
				in.states = everyState(pending)
			}
			s := serveCollector(t, in, nil)
			check := func(wantStatus int, want, method, body string, headers ...string) {
				t.Helper()
				status, h, _ := s.do(method, "/a", strings.NewReader(body), append(headers, headerKey, `"k"`)...)
				if got := h.Get(headerAcknowledge); status != wantStatus || got != want {
					t.Errorf("%s: %d with %s %q, want %d with %q", method, status, headerAcknowledge, got, wantStatus, want)
				}
			}
			rest := []string{"Content-Type", partialType, headerOffset, "2", headerComplete, "?1"}
			check(204, "", http.MethodPut, "ab", headerComplete, "?0")
			check(204, "", http.MethodHead, "")
			check(409, "", http.MethodPatch, "c", append(rest, headerAfter, `"lost"`)...)
			check(201, want, http.MethodPatch, "c", rest...)
			check(200, want, http.MethodHead, "")
		}
	})
}

func TestSettledFileIsNotRetained(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.states, in.begin = everyState(pending), func(a spool.Arrival) error { return &spool.SettledError{ID: a.Key} }
		if status, h, _ := serveCollector(t, in, nil).do(http.MethodPut, "/a", nil, headerKey, `"k"`); status != 200 || h[headerAcknowledge] != nil {
			t.Errorf("got %d with %v", status, h)
		}
	})
}

func TestRelayAfterIsScopedAndStrict(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		scoped := func(c *Collector) { c.cfg.KeyScope = func(r *http.Request) string { return r.Header.Get("Token") } }
		s := serveCollector(t, in, scoped)
		s.do(http.MethodPut, "/a", nil, headerKey, `"first"`, "Token", "1")
		status, _, body := s.do(http.MethodPut, "/b", nil, headerAfter, `"first"`, "Token", "2")
		wantProblem(t, status, body, 409, link.CodeAfterUnknown)
		status, _, body = s.do(http.MethodPut, "/b", nil, headerAfter, `"first`, "Token", "1")
		wantProblem(t, status, body, 400, "bad-header")
		if status, _, body = s.do(http.MethodPut, "/b", nil, headerAfter, `"first"`, "Token", "1"); status != 201 {
			t.Errorf("got %d: %s", status, body)
		}
		broken := newFakeInbox(t)
		broken.knowsErr = spool.ErrIO
		status, _, body = serveCollector(t, broken, nil).do(http.MethodPut, "/b", nil, headerAfter, `"first"`)
		wantProblem(t, status, body, 503, "unavailable")
	})
}

func TestFilesGoToTheInboxThatKnowsTheEarlierFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, files := range []int{1, 2} {
			checked, replacement, calls := newFakeInbox(t), newFakeInbox(t), atomic.Int32{}
			checked.receipts["first"] = spool.Receipt{}
			s := serveCollector(t, nil, func(c *Collector) {
				c.cfg.Inbox = func() Inbox {
					if calls.Add(1) == 1 {
						return checked
					}
					return replacement
				}
			})
			offers := []link.Offer{offerOf("a", []byte("1")), offerOf("b", []byte("2"))}
			offers[0].After, offers[1].After = "first", "first"
			var err error
			if client, to := newTestClient(t), (link.Endpoint{Address: s.addr}); files == 1 {
				_, err = client.Put(t.Context(), to, offers[0])
			} else {
				_, err = client.PutBatch(t.Context(), to, offers)
			}
			if err != nil || len(checked.endings()) != files || len(replacement.endings()) != 0 {
				t.Errorf("%d files: the checked inbox got %v and its replacement %v; error %v", files, checked.endings(), replacement.endings(), err)
			}
		}
	})
}
