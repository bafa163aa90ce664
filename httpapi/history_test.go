package httpapi

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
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

func TestHistoryForScriptsAndForExcel(t *testing.T) {
	d := Delivery{
		Time: time.Date(2026, 7, 1, 12, 0, 0, 1000, time.UTC), Name: "Größe, 東京.csv", Size: 5, Sender: "shop", SenderVerified: true, Token: "12345e10",
		ClaimedHops: []string{"a", "b"}, Cluster: "c", Collector: "c1", RecordedBy: "n1",
		Retained: true, Outcome: OutcomeFailed, OutcomeTime: new(time.Date(2026, 7, 1, 12, 0, 3, 0, time.UTC)), OutcomeReason: "exit code 65",
	}
	var script, excel strings.Builder
	for _, w := range []HistoryWriter{NewHistoryCSV(&script), NewHistoryExcel(&excel)} {
		if err := errors.Join(w.Add(d), w.End(nil)); err != nil {
			t.Fatal(err)
		}
	}
	const columns, cells = ",name,size,sha256,sender,cluster,collector,published_as,id,recorded_by,possible_duplicate", `,"Größe, 東京.csv",5,,shop,c,c1,,,n1,false`
	if want := "time" + columns + "\n2026-07-01T12:00:00.000001Z" + cells + "\n"; script.String() != want {
		t.Errorf("got %q, want %q", script.String(), want)
	}
	if want := "\xef\xbb\xbftime_utc" + columns + ",sender_verified,token,claimed_hops,receiver,outcome,outcome_time_utc,outcome_reason\r\n2026-07-01 12:00:00" + cells + ",true,'12345e10,a b,,failed,2026-07-01 12:00:03,exit code 65\r\n"; excel.String() != want {
		t.Errorf("got %q, want %q", excel.String(), want)
	}
}

func TestCSVEscapesControlCharacters(t *testing.T) {
	const text = "a\x1b[2J\r\u009b\u202e"
	var out strings.Builder
	for _, w := range []*HistoryCSV{NewHistoryCSV(&out), NewHistoryExcel(&out)} {
		out.Reset()
		err := w.Add(Delivery{Name: text, Sender: text})
		if err != nil || strings.Count(out.String(), `a\x1b[2J\x0d\u009b\u202e`) != 2 {
			t.Errorf("got %q, %v", out.String(), err)
		}
	}
}
