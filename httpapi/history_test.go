package httpapi

import (
	"io"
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
