package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
)

// The sensor keeps rejected reports and sends them later, in order and without duplicates.
func TestSensorKeepsReportsForTheGateway(t *testing.T) {
	closed := true
	var got []uint64
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if closed {
			http.Error(w, "not now", http.StatusServiceUnavailable)
			return
		}
		var report page.Report
		if err := json.NewDecoder(r.Body).Decode(&report); err != nil {
			t.Error(err)
		}
		got = append(got, report.Seq)
		w.WriteHeader(http.StatusCreated)
	}))
	defer gateway.Close()
	s := &sensor{url: gateway.URL, client: gateway.Client(), log: newLogger(t.Output()), echo: t.Output()}
	for range 3 {
		s.sample(t.Context())
	}
	closed = false
	s.sample(t.Context())
	if len(slices.Compact(slices.Clone(got))) != 4 || !slices.IsSorted(got) || len(s.pending) != 0 {
		t.Errorf("gateway accepted %v, sensor kept %d, want 4 reports in order and none", got, len(s.pending))
	}
}

func TestSensorDropsTheOldestReports(t *testing.T) {
	s := &sensor{url: "http://127.0.0.1:1/", client: &http.Client{}, log: newLogger(t.Output()), echo: t.Output()}
	s.pending = make([][]byte, maxPending)
	s.sample(t.Context())
	if len(s.pending) != maxPending || s.pending[maxPending-1] == nil {
		t.Errorf("keeps %d reports, want %d and the newest among them", len(s.pending), maxPending)
	}
}
