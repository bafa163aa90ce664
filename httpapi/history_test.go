package httpapi

import (
	"context"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSpreadsheetCellsStayText(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"=1+1": "'=1+1", "+a": "'+a", "-a": "'-a", "@SUM(A1)": "'@SUM(A1)", " =a": "' =a", "＝a": "'＝a", "'a": "''a", `"=a`: `'"=a`,
		"0042": "'0042", "1e5": "'1e5", "2026-07-01": "'2026-07-01", "MAR1": "'MAR1", "TRUE": "'TRUE", "a;=1;+2": "a;'=1;'+2",
		"": "", "a=b.csv": "a=b.csv", "2026-07-01.csv": "2026-07-01.csv", "README": "README", "a;b": "a;b", "n1": "n1",
	} {
		if got := textCell(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

// gatedHistory yields one delivery, and a second one after gate is closed.
type gatedHistory struct{ gate chan struct{} }

func (g gatedHistory) Deliveries(ctx context.Context, _ HistoryFilter) (iter.Seq[Delivery], func() []HistoryNode) {
	return func(yield func(Delivery) bool) {
		if yield(Delivery{Name: `=a,"b"`}) {
			select {
			case <-g.gate:
				yield(Delivery{Name: "second"})
			case <-ctx.Done():
			}
		}
	}, func() []HistoryNode { return []HistoryNode{{Name: "n1"}, {Name: "n2", Gap: "did not respond"}} }
}

func (gatedHistory) Page(context.Context, HistoryFilter, string, int) (HistoryPage, error) {
	return HistoryPage{}, nil
}

func TestHistoryIsStreamed(t *testing.T) {
	t.Parallel()
	history := gatedHistory{make(chan struct{})}
	server := httptest.NewServer(validateResponses(t, NewAdmin(AdminConfig{Node: newFakeNode(), History: history})))
	defer server.Close()
	c, err := NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	seen := 0
	nodes, err := c.History(t.Context(), HistoryFilter{}, func(Delivery) error {
		if seen++; seen == 1 {
			close(history.gate)
		}
		return nil
	})
	if err != nil || seen != 2 || CountGaps(nodes) != 1 {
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

func TestTruncatedHistoryIsAnError(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"deliveries":[{"name":"a"}`)
	}))
	defer server.Close()
	c, err := NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.History(t.Context(), HistoryFilter{}, func(Delivery) error { return nil }); err == nil || !strings.Contains(err.Error(), "incomplete") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidHistoryQueriesNameTheCause(t *testing.T) {
	t.Parallel()
	h := NewAdmin(AdminConfig{Node: newFakeNode(), History: gatedHistory{}})
	for query, want := range map[string]string{
		"?since=yesterday": "want a time", "?match=[": "unclosed", "?cluster=a/b": "cluster", "?format=xls": "json, csv or excel", "?name=a": "unknown parameter",
		"?since=2026-01-02T00:00:00Z&until=2026-01-01T00:00:00Z": "period is empty", "/page?limit=0": "from 1 to",
		"?site=": "none of them empty", "/page?site=a": "unknown parameter",
	} {
		resp := request(h, http.MethodGet, "/v1/history"+query, "localhost", nil)
		if body := mustRead(t, resp); resp.StatusCode != http.StatusBadRequest || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", query, resp.StatusCode, body)
		}
	}
}
