package query

import (
	"context"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

func TestOnlyOperatorsSeeTheLastLineOfACommand(t *testing.T) {
	t.Parallel()
	failed := httpapi.FailedCommand{LastLine: "secret", LogCommand: "show log"}
	o := New(Config{NodeID: "own", FailedCommand: func(string) httpapi.FailedCommand { return failed }})
	serve := func(w http.ResponseWriter, r *admin.Request) error {
		spools := []httpapi.Spool{
			{Kind: httpapi.KindInbox, Each: &httpapi.EachCounts{Retrying: 1}},
			{Kind: httpapi.KindInbox, Each: &httpapi.EachCounts{Retrying: 1, Failed: failed}},
		}
		o.describeCommands(r, "own", spools[:1])
		o.describeCommands(r, "other", spools[1:])
		return admin.WriteJSON(w, httpapi.Spools{Spools: withoutNilSlices(spools)})
	}
	for isOperator, want := range map[bool]int{true: 2, false: 0} {
		h := admin.New(admin.Config{Authorize: func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightOperate && !isOperator {
				return httpapi.ErrForbidden
			}
			return nil
		}}, admin.Handlers{"GET /v1/spools": serve})
		got := apitest.MustRead(t, apitest.Request(h, http.MethodGet, "/v1/spools", "localhost", nil))
		if strings.Count(got, "secret") != want || strings.Count(got, "show log") != 2 {
			t.Errorf("operator %t: %s", isOperator, got)
		}
	}
}

// gatedHistory yields one delivery, and a second one after gate is closed.
type gatedHistory struct{ gate chan struct{} }

func (g gatedHistory) Deliveries(ctx context.Context, _ httpapi.HistoryFilter) (iter.Seq[httpapi.Delivery], func() []httpapi.HistoryNode) {
	return func(yield func(httpapi.Delivery) bool) {
			if yield(httpapi.Delivery{Name: `=a,"b"`}) {
				select {
				case <-g.gate:
					yield(httpapi.Delivery{Name: "second"})
				case <-ctx.Done():
				}
			}
		}, func() []httpapi.HistoryNode {
			return []httpapi.HistoryNode{{Name: "n1"}, {Name: "n2", Gap: "did not respond"}}
		}
}

func TestHistoryIsStreamed(t *testing.T) {
	t.Parallel()
	history := gatedHistory{make(chan struct{})}
	server := httptest.NewServer(apitest.Validate(t, admin.New(admin.Config{}, admin.Handlers{"GET /v1/history": serveHistory(history.Deliveries)})))
	defer server.Close()
	c, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	seen := 0
	nodes, err := c.History(t.Context(), httpapi.HistoryFilter{}, func(httpapi.Delivery) error {
		if seen++; seen == 1 {
			close(history.gate)
		}
		return nil
	})
	if err != nil || seen != 2 || httpapi.CountGaps(nodes) != 1 {
		t.Errorf("%d deliveries, %+v, %v", seen, nodes, err)
	}
	resp, err := server.Client().Get(server.URL + "/v1/history?format=csv")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), `Z,"'=a,""b""",0,`) || resp.Trailer.Get(trailerGaps) != "1" {
		t.Errorf("%s, %v, %v", body, resp.Trailer, err)
	}
}

func TestInvalidHistoryQueriesNameTheCause(t *testing.T) {
	t.Parallel()
	h := admin.New(admin.Config{}, new(History).Handlers())
	for query, want := range map[string]string{
		"?since=noon": "want a date", "?since=": "want a time", "?match=[": "unclosed", "?cluster=a/b": "cluster", "?format=xls": "json, csv or excel", "?name=a": "unknown parameter",
		"?since=2026-01-02T00:00:00Z&until=2026-01-01T00:00:00Z": "period is empty", "/page?limit=0": "from 1 to",
		"?site=": "none of them empty", "/page?site=a": "unknown parameter",
	} {
		resp := apitest.Request(h, http.MethodGet, "/v1/history"+query, "localhost", nil)
		if body := apitest.MustRead(t, resp); resp.StatusCode != http.StatusBadRequest || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", query, resp.StatusCode, body)
		}
	}
}
